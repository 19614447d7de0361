// A copy of a tab's queue or scanned list in the storage that outlives the tab, from which another
// tab continues.
//
// A view renews its copy every second, and any visible tab takes over a copy that has become old.
// The first tab may only be asleep, so it is told which entries it has lost. If both tabs still send
// an entry, its idempotency key books it once, as for a duplicated tab.
"use strict";

const ABANDONED_MS = 5000;
// The inventory for which this view was rendered, or "" if the server could not tell.
const CLUSTER = document.body.dataset.cluster;

class QueueBackup {
  // Only copies with the same name are exchanged.
  constructor(name = "backup") {
    // The tab's own storage names the copy of its previous view under this key.
    this.pointerKey = `${name} ${document.body.dataset.root}`;
    // Another inventory may later be served at the same address, and must not get these entries.
    this.prefix = `${this.pointerKey} ${CLUSTER} `;
    this.key = this.prefix + crypto.getRandomValues(new Uint32Array(2)).join("-");
  }

  // Replaces the copy of the tab's previous view. Returns the entries that the tab still has.
  resume(entries) {
    const previousKey = readStored(this.pointerKey);
    if (!CLUSTER) return entries;
    const kept = previousKey ? this.withoutLost(entries, previousKey) : entries;
    if (previousKey) store(previousKey, undefined, "localStorage");
    store(this.pointerKey, this.key);
    return kept;
  }

  write(entries) {
    if (!CLUSTER) return;
    const unfinished = entries.filter((entry) => entry.status !== "booked" || entry.problem);
    const copy = unfinished.length ? { savedAt: Date.now(), entries: unfinished } : undefined;
    store(this.key, copy, "localStorage");
  }

  // Returns the entries that no other tab has taken over from a copy.
  withoutLost(entries, key = this.key) {
    const lostIds = new Set(readStored(`lost ${key}`, "localStorage"));
    if (lostIds.size) store(`lost ${key}`, undefined, "localStorage");
    return entries.filter((entry) => !lostIds.has(entry.id));
  }

  // Removes the copies that their tabs no longer renew, and returns their entries.
  takeAbandoned({ onlyOne = false } = {}) {
    if (!CLUSTER || document.hidden) return [];
    const taken = [];
    for (const key of this.otherKeys()) {
      const copy = readStored(key, "localStorage");
      // The age is negative if the device's clock has been set back.
      if (!copy || Math.abs(Date.now() - copy.savedAt) < ABANDONED_MS) continue;
      store(key, undefined, "localStorage");
      store(`lost ${key}`, copy.entries.map((entry) => entry.id), "localStorage");
      taken.push(...copy.entries);
      if (onlyOne) break;
    }
    return taken;
  }

  otherKeys() {
    try {
      return Object.keys(localStorage).filter((key) => key.startsWith(this.prefix) && key !== this.key);
    } catch {
      return []; // The storage is disabled.
    }
  }
}
