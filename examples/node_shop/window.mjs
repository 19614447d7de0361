const WINDOW = 16

/** Call `work` once for each item. Each stage is a list, and ends before the next starts. */
export async function runInStages(stages, work) {
  const done = new Set()
  for (const stage of stages) {
    await runEach(stage.filter((item) => !done.has(item)), work)
    for (const item of stage) done.add(item)
  }
}

/** Call `work` for each item, with at most WINDOW calls under way. */
async function runEach(items, work) {
  const remaining = items.values() // All workers share this iterator.
  async function worker() {
    for (const item of remaining) await work(item)
  }
  const results = await Promise.allSettled(Array.from({ length: WINDOW }, worker))
  const failure = results.find((result) => result.status === "rejected")
  if (failure) throw failure.reason
}
