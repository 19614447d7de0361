// A scanner types faster than a page loads. Scans are queued here and sent in order. Each has its
// own idempotency key, and is retried until it gets a response.
"use strict";

const scans = [];

function queue(scan) {
  scan.set("key", `scan-${crypto.getRandomValues(new Uint32Array(3)).join("-")}`);
  scans.push(scan);
  byId("scan").elements.code.focus();
  showWaiting();
  if (scans.length === 1) sendScans(byId("scan").getAttribute("action"));
}

function queueScans(form) {
  const { code, total } = form.elements;
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    queue(new URLSearchParams(new FormData(form)));
    code.value = total.value = "";
  });
  // A scan into the total field looks like a typed number, so Enter alone never submits there.
  total.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || code.value) return;
    event.preventDefault();
    byId("refused").prepend(byId("misplaced").content.cloneNode(true));
    beep();
    total.value = "";
    code.focus();
  });
  addEventListener("beforeunload", (event) => {
    if (scans.length) event.preventDefault();
  });
  // A code that has just been assigned to an item is counted with Enter, or replaced by a scan.
  code.select();
  acceptScanner(code);
}

async function sendScans(url) {
  while (scans.length) {
    const { status, page, view } = await load(url, { method: "POST", body: scans[0] }, TIMEOUT_MS);
    if (status >= 500 || !view || view === "sign_in") {
      await pause(RETRY_MS);
      continue;
    }
    const scan = scans.shift();
    if (page.getElementById("problem")) showRejected(scan, page);
    if (page.getElementById("last")) update(byId("last"), page.getElementById("last"));
    showWaiting();
  }
}

// The message stays on the screen, together with the link or button that resolves it.
function showRejected(scan, page) {
  const [problem, assign] = ["problem", "assign"].map((id) => page.getElementById(id));
  const question = page.querySelector("#scan [name=confirmed]");
  if (!problem.textContent.includes(scan.get("code"))) problem.prepend(`${scan.get("code")}: `);
  if (assign) problem.append(assign);
  if (question) {
    const button = problem.appendChild(document.createElement("button"));
    button.textContent = question.parentElement.textContent.trim();
    button.addEventListener("click", () => {
      problem.remove();
      scan.set("confirmed", question.value);
      queue(scan);
    });
  }
  for (const element of [problem, assign]) element?.removeAttribute("id");
  byId("refused").prepend(problem);
  beep();
}

function showWaiting() {
  byId("waiting").hidden = !scans.length;
  byId("waiting").lastElementChild.textContent = scans.length;
  for (const button of document.querySelectorAll("#finish button, #last button")) button.disabled = scans.length > 0;
}

// Without the browser's UTC offset on that day, the server would assume its own time zone.
function addOffset({ formData }) {
  const at = formData.get("at");
  if (!at) return;
  const minutes = new Date(at).getTimezoneOffset();
  const offset = new Date(Math.abs(minutes) * 60000).toISOString().slice(11, 16);
  formData.set("at", `${at}${minutes > 0 ? "-" : "+"}${offset}`);
}

if (byId("scan")) {
  byId("when").addEventListener("formdata", addOffset);
  window.hasUnsaved = () => scans.length > 0;
  queueScans(byId("scan"));
}
