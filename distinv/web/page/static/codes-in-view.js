// The rule by which a code counts once while it stays in the camera's view. Only decoded frames
// reach it, so a lost or late frame changes nothing.
"use strict";

const FRAME_MS = 200; // The minimum time between two frames.
const ABSENCE_MS = 1000;
const FRAME_WORTH_MS_MAX = 500; // On a slow line, a code may have been back between two frames.
const FRAMES_TO_CONFIRM = 2;

class CodesInView {
  // Maps each counted code that has not left to {absentMs, neighbors}. absentMs is null while it is seen.
  counted = new Map();
  nearest = null;
  nearestFrames = 0;

  // Takes a frame's codes, the one nearest the center first, and the time since the previous frame.
  // Returns the code that is ready to be counted, or null.
  see(codes, elapsedMs) {
    for (const [code, state] of this.counted) {
      if (codes.includes(code)) {
        state.absentMs = null;
        state.neighbors = state.neighbors.union(new Set(codes));
      } else {
        state.absentMs = state.absentMs === null ? 0 : state.absentMs + Math.min(elapsedMs, FRAME_WORTH_MS_MAX);
        if (state.absentMs >= ABSENCE_MS) this.counted.delete(code);
      }
    }
    const [nearest] = codes;
    this.nearestFrames = nearest === this.nearest ? this.nearestFrames + 1 : 1;
    this.nearest = nearest;
    if (!nearest || this.counted.has(nearest)) return null;
    // A counted code may only be blurred. It must yield neither to its neighbor nor to a misread of it.
    const absent = [...this.counted.values()].filter((state) => state.absentMs !== null);
    if (absent.some((state) => state.neighbors.has(nearest))) return null;
    const framesNeeded = absent.length ? FRAMES_TO_CONFIRM + 1 : FRAMES_TO_CONFIRM;
    return this.nearestFrames >= framesNeeded ? nearest : null;
  }

  // Holds back a code until it has left. `codes` are those of its frame.
  count(code, codes) {
    this.counted.set(code, { absentMs: null, neighbors: new Set(codes) });
  }
}
