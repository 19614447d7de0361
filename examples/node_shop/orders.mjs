// A stand-in for the shop's database, for one process. An order is { state, lines, occurred_at }.
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs"
import { ordersFile } from "./settings.mjs"

const DAY_MS = 24 * 60 * 60 * 1000
const locks = new Map()
let rows = new Map(existsSync(ordersFile) ? JSON.parse(readFileSync(ordersFile, "utf8")) : [])

/** Run `work` alone on an order. In SQL, use a transaction with SELECT ... FOR UPDATE. */
export async function withLock(number, work) {
  const previous = locks.get(number) ?? Promise.resolve()
  const current = previous.then(work, work)
  locks.set(number, current)
  try {
    return await current
  } finally {
    if (locks.get(number) === current) locks.delete(number)
  }
}

export async function findOrder(number) {
  return rows.get(number)?.order
}

export async function saveOrder(number, order) {
  const changed = new Map(rows).set(number, { order, changedAt: Date.now() })
  writeFileSync(`${ordersFile}.new`, JSON.stringify([...changed]))
  renameSync(`${ordersFile}.new`, ordersFile)
  rows = changed
}

export async function openAndRecentOrders() {
  const finished = []
  const open = []
  for (const [number, { order, changedAt }] of rows) {
    if (order.state === "placed") open.push(number)
    else if (changedAt > Date.now() - DAY_MS) finished.push(number)
  }
  return { finished, open }
}
