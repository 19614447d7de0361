// README.md lists the environment variables.
const { env } = process

export const port = Number(env.SHOP_PORT ?? 8000)
export const ordersFile = env.SHOP_ORDERS ?? "orders.json"
export const checkoutUrl = `${env.SHOP_INVENTORY ?? "http://127.0.0.1:8090"}/checkouts/node`

export const headers = { "Content-Type": "application/json" }
if (env.SHOP_TOKEN) headers.Authorization = `Bearer ${env.SHOP_TOKEN}`

// Set this to the time from which your shop has booked all its shipments through /checkouts.
export const since = "2025-01-01T00:00:00Z"
