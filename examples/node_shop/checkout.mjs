import { findOrder, openAndRecentOrders, saveOrder, withLock } from "./orders.mjs"
import { charge } from "./payments.mjs"
import { checkoutUrl, headers, since } from "./settings.mjs"
import { runInStages } from "./window.mjs"

async function request(url, options) {
  const response = await fetch(url, { ...options, headers, signal: AbortSignal.timeout(30_000) })
  const result = await response.json()
  if (response.headers.has("Distinv-Warning")) console.warn(response.headers.get("Distinv-Warning"))
  if (response.ok || result.code === "stale_version") return result
  throw Object.assign(new Error(`${url}: ${result.detail}`), result)
}

function put(number, status) {
  const body = JSON.stringify({ ...status, since })
  return request(`${checkoutUrl}/${encodeURIComponent(number)}`, { method: "PUT", body })
}

export const pay = (number, basket, card) => withLock(number, async () => {
  if (await findOrder(number)) return // An earlier click has placed the order.
  const { version, reserved_lines: lines } = await put(number, { state: "placed", lines: basket })
  if (await charge(card)) await saveOrder(number, { state: "placed", lines }) // With locations.
  else await put(number, { state: "cancelled", if_version: version, grace: 0 })
})

export async function reconcile(onError) {
  const { version, orders } = await request(checkoutUrl) // Read this before any order.
  const { finished, open } = await openAndRecentOrders() // Book parcels before reserving.
  await runInStages([finished, open, orders.map((listed) => listed.order)], async (number) => {
    const order = await withLock(number, () => findOrder(number)) // This waits for `pay`.
    const status = order ?? { state: "cancelled" }
    await put(number, { ...status, if_version: version, grace: 0 }).catch(onError)
  })
}
