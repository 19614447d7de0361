// The camera as a scanner. A button with data-camera opens it for the field before that button.
// It never opens without a press, because after a reload it would count the code in view again.
"use strict";

const FRAME_SIDE_MAX = 640;
const FRAME_TIMEOUT_MS = 2000;
const FLASH_MS = 700;
const TAB_NUMBER = crypto.getRandomValues(new Uint32Array(1))[0];

// Sends the video's picture to camera.py. The result has no `codes` unless it was decoded in time.
async function decode(video) {
  const scale = Math.min(1, FRAME_SIDE_MAX / Math.max(video.videoWidth, video.videoHeight));
  const width = Math.round(video.videoWidth * scale);
  const height = Math.round(video.videoHeight * scale);
  const context = new OffscreenCanvas(width, height).getContext("2d", { willReadFrequently: true });
  context.drawImage(video, 0, 0, width, height);
  const rgba = context.getImageData(0, 0, width, height).data;
  const body = new Uint8Array(width * height).map((_, at) => (rgba[4 * at] + rgba[4 * at + 1] + rgba[4 * at + 2]) / 3);
  const url = `${byId("camera").dataset.url}?${new URLSearchParams({ width, height, tab: TAB_NUMBER })}`;
  try {
    const response = await fetch(url, { method: "POST", body, signal: AbortSignal.timeout(FRAME_TIMEOUT_MS) });
    return response.ok ? { codes: await response.json() } : { isRefused: response.status === 403 };
  } catch {
    return {};
  }
}

// Enters a code as a hand scanner does.
function typeCode(field, code) {
  const isList = field.matches("textarea");
  field.value = isList ? `${field.value.trimEnd()}\n${code}\n`.trimStart() : code;
  field.dispatchEvent(new Event("input", { bubbles: true }));
  if (!isList) pressEnter(field);
  field.blur(); // A phone's keyboard would cover the result.
}

// One use of the camera. Its panel shows the message that data-state names.
class Camera {
  panel = byId("camera");
  video = this.panel.querySelector("video");
  inView = new CodesInView();
  isOn = true;
  decodedAt = null; // When the previous frame was taken, unless it was lost.
  refusedCode = null;

  async open(button) {
    this.button = button;
    this.field = button.previousElementSibling.control ?? button.previousElementSibling;
    if (window.AudioContext) audio ??= new AudioContext(); // Safari allows sound only after a press.
    byId("camera-code").textContent = "";
    this.panel.dataset.state = "aim";
    this.panel.hidden = false;
    if (!isSecureContext) return this.fail("insecure");
    try {
      this.stream = await navigator.mediaDevices.getUserMedia({ video: { facingMode: "environment" } });
      if (!this.isOn) return this.stop(); // It was closed while the browser asked for permission.
      this.stream.getTracks()[0].addEventListener("ended", () => this.fail("missing"));
      this.video.srcObject = this.stream;
      await this.video.play();
      while (this.isOn) await this.readFrame();
    } catch (error) {
      if (this.isOn) this.fail(error.name === "NotAllowedError" ? "denied" : "missing");
    }
  }

  async readFrame() {
    // The picture of a stalled video must not pass for several frames.
    await new Promise((resolve) => this.video.requestVideoFrameCallback(resolve));
    if (!this.isOn) return;
    const interval = pause(FRAME_MS);
    const takenAt = performance.now();
    const elapsedMs = this.decodedAt === null ? FRAME_MS : Math.max(FRAME_MS, takenAt - this.decodedAt);
    const { codes, isRefused } = await decode(this.video);
    if (!this.isOn) return;
    this.decodedAt = codes ? takenAt : null;
    if (isRefused) this.fail("refused");
    else if (codes) this.take(codes, elapsedMs);
    else this.warn("unreachable");
    await interval;
  }

  take(codes, elapsedMs) {
    // A scan would use a total that is half typed, or take the cursor out of a quantity.
    const focused = document.activeElement;
    const isTyping = focused === this.field ? focused.value : focused.matches(TEXT_FIELDS);
    const code = this.inView.see(codes, elapsedMs);
    if (codes[0] === "") return this.warn("unusable");
    if (isTyping) return this.refuseWhileTyping(code);
    this.refusedCode = null;
    // A total that was typed after its code was counted would go to the next item.
    if (this.panel.dataset.state === "typing" && this.inView.counted.has(codes[0])) beep();
    if (code) this.inView.count(code, codes);
    this.panel.dataset.state = this.inView.counted.size ? "counted" : "aim";
    if (!code) return;
    byId("camera-code").textContent = code;
    this.panel.animate({ backgroundColor: "var(--good)", offset: 0 }, FLASH_MS);
    if (this.button.dataset.camera !== "many") this.close();
    typeCode(this.field, code);
  }

  refuseWhileTyping(code) {
    this.panel.dataset.state = "typing";
    if (code && code !== this.refusedCode) beep();
    this.refusedCode = code ?? this.refusedCode;
  }

  warn(state) {
    if (state !== this.panel.dataset.state) beep();
    this.panel.dataset.state = state;
  }

  fail(state) {
    this.stop();
    this.warn(state);
  }

  stop() {
    this.isOn = false;
    for (const track of this.stream?.getTracks() ?? []) track.stop();
  }

  close() {
    this.stop();
    this.panel.hidden = true;
  }
}

let camera;
document.addEventListener("click", ({ target, defaultPrevented }) => {
  // A press ends the typing, also on a number pad that has no Enter key.
  if (target.closest("[data-camera], #camera")) document.activeElement.blur();
  const button = target.closest("[data-camera], #camera button");
  if (!button || defaultPrevented) return;
  const wasOn = camera?.isOn && camera.button === button;
  camera?.close();
  if (wasOn || button.closest("#camera")) return;
  camera = new Camera();
  camera.open(button);
});
document.addEventListener("visibilitychange", () => document.hidden && camera?.close());
