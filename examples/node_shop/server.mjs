// The shop's URLs. Add your own login: here, anybody may pay for, ship or cancel any order.
import { createServer } from "node:http"
import { json } from "node:stream/consumers"
import { pay, reconcile } from "./checkout.mjs"
import { findOrder, saveOrder, withLock } from "./orders.mjs"
import { port } from "./settings.mjs"

/** Ship or cancel a placed order. The reconciler then books the change. */
function finish(number, change) {
  return withLock(number, async () => {
    const order = await findOrder(number)
    if (order?.state !== "placed") return [409, { detail: "The order is not open." }]
    await saveOrder(number, { ...order, ...change })
    return [200, await findOrder(number)]
  })
}

/** Return the status and the body of the response. */
async function handle(request) {
  if (request.method !== "POST") return [405, { detail: "Use POST." }]
  if (request.url === "/reconcile") {
    const errors = []
    await reconcile((error) => errors.push(error.message))
    return [errors.length ? 500 : 200, { errors }]
  }
  const [, number, action] = request.url.match(/^\/orders\/([\w-]+)\/(\w+)$/) ?? []
  if (action === "pay") {
    const { basket, card } = await json(request)
    await pay(number, basket, card)
    const order = await findOrder(number)
    return order ? [200, order] : [402, { detail: "The card was declined." }]
  }
  if (action === "ship") return finish(number, { state: "shipped", occurred_at: new Date() })
  if (action === "cancel") return finish(number, { state: "cancelled" })
  return [404, { detail: "Unknown path." }]
}

function failure(error) {
  return [error.status ?? 500, { code: error.code, detail: error.detail ?? error.message }]
}

async function reconcileEveryMinute() {
  await reconcile(console.error).catch(console.error)
  setTimeout(reconcileEveryMinute, 60_000)
}

const server = createServer(async (request, response) => {
  const [status, body] = await handle(request).catch(failure)
  response.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(body))
})
server.listen(port, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`))
setTimeout(reconcileEveryMinute, 60_000)
