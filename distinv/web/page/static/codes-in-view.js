// The rule by which a code counts once while it stays in the camera's view. It counts decoded frames
// and reads no clock, so a lost or late frame changes nothing.
"use strict";

const FRAME_MS = 200; // The minimum time between two frames.
const FRAMES_TO_LEAVE = 1000 / FRAME_MS + 1; // The first and the last are a full second apart.

class CodesInView {
  // Maps each counted code that has not left to the number of frames in a row that have lacked it.
  framesMissed = new Map();
  previousNearest = null;

  // Takes a frame's codes, the one nearest the center first. Returns the code that counts, or null.
  see(codes, mayCount) {
    for (const [code, missed] of this.framesMissed) {
      if (codes.includes(code)) this.framesMissed.set(code, 0);
      else if (missed + 1 < FRAMES_TO_LEAVE) this.framesMissed.set(code, missed + 1);
      else this.framesMissed.delete(code);
    }
    const [nearest] = codes;
    const isConfirmed = nearest && nearest === this.previousNearest;
    this.previousNearest = nearest;
    if (!mayCount || !isConfirmed || this.framesMissed.has(nearest)) return null;
    // A counted code may only be blurred, and must not yield to its neighbor.
    if (Math.max(...this.framesMissed.values()) > 0) return null;
    this.framesMissed.set(nearest, 0);
    return nearest;
  }
}
