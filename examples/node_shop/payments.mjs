// A fake payment provider.
import { setTimeout } from "node:timers/promises"

/** Return whether the card has paid. */
export async function charge(card) {
  if (card === "crash") process.kill(process.pid, "SIGKILL")
  if (card === "slow") await setTimeout(1000)
  return card !== "declined"
}
