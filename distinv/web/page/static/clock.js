// The cluster's time, as this device can know it. All times are in milliseconds.
//
// Neither of the device's clocks is enough. The calendar, Date.now(), may be wrong or may be set.
// The stopwatch, performance.now(), restarts with each page and stops while a phone sleeps. So
// every response reports the cluster's time, and both clocks measure only what has passed since.
"use strict";

const CLOCK_JITTER_MS = 250; // Browsers blur both clocks.
const CLOCK_DRIFT_MS = 5000; // Phones routinely correct their calendar by less than this.

class ClusterClock {
  // The cluster's time minus the reading of each clock, at the last response.
  stopwatchOffset = Date.now() - performance.now();
  calendarOffset = 0;
  stopwatchId = Math.random(); // Tells this page's stamps from those made before a reload.

  // The server read `time` between the stopwatch readings `sentAt` and `receivedAt`. An estimate
  // within those bounds is kept, so that a slow response cannot spoil a good one.
  synchronize(time, sentAt, receivedAt) {
    const lowest = time - receivedAt;
    const highest = time - sentAt;
    this.stopwatchOffset = Math.min(Math.max(this.stopwatchOffset, lowest), highest);
    this.calendarOffset = this.now() - Date.now();
  }

  now() {
    return performance.now() + this.stopwatchOffset;
  }

  // Records the present by both clocks, in a form that survives a reload.
  stamp() {
    return {
      byStopwatch: this.now(),
      byCalendar: Date.now() + this.calendarOffset,
      calendarOffset: this.calendarOffset,
      stopwatchOffset: this.stopwatchOffset,
      stopwatchId: this.stopwatchId,
    };
  }

  // The clocks disagree if the device slept or its calendar was set. The next response tells which.
  isInDoubt(stamp) {
    return Math.abs(stamp.byCalendar - stamp.byStopwatch) > CLOCK_JITTER_MS;
  }

  // Returns the cluster times that a stamp may have: usually one, and otherwise two bounds. For a
  // stamp that is in doubt, a response must have arrived since.
  timesOf(stamp) {
    if (!this.isInDoubt(stamp)) return [stamp.byStopwatch];
    const calendarSetBy = stamp.calendarOffset - this.calendarOffset;
    const slept = stamp.byCalendar - stamp.byStopwatch - calendarSetBy;
    const calendarError = Math.abs(calendarSetBy);
    const stopwatchError = Math.abs(slept);
    if (Math.min(calendarError, stopwatchError) <= CLOCK_DRIFT_MS) {
      return [calendarError < stopwatchError ? stamp.byCalendar : stamp.byStopwatch];
    }
    // The device slept, and its calendar was set either after the stamp or before it. A stopwatch
    // can only fall behind the true time.
    const latest = this.latestTimeOf(stamp);
    if (latest - stamp.byStopwatch <= CLOCK_JITTER_MS) return [stamp.byStopwatch]; // It was only set, but twice.
    const candidates = [stamp.byCalendar, stamp.byCalendar - calendarSetBy];
    const possible = candidates.filter((time) => stamp.byStopwatch <= time && time <= latest + CLOCK_DRIFT_MS);
    return possible.length ? possible : [stamp.byStopwatch, latest];
  }

  // Returns the time of a stamp if the device has been awake ever since. That often rules out one of
  // two possible times. After a reload, it is only known that the stamp is not from the future.
  latestTimeOf(stamp) {
    if (stamp.stopwatchId !== this.stopwatchId) return this.now();
    const sleptInAll = this.stopwatchOffset - stamp.stopwatchOffset;
    return stamp.byStopwatch + sleptInAll;
  }
}

// The page itself is the first response.
function startClock() {
  const started = new ClusterClock();
  const [navigation] = performance.getEntriesByType("navigation");
  const sentAt = navigation?.requestStart || 0;
  const receivedAt = navigation?.responseStart || performance.now();
  started.synchronize(Number(document.body.dataset.time), sentAt, receivedAt);
  return started;
}

const clock = startClock();
