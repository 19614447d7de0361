// The scan screen. The server turns the form's fields and one step (some scans, or a button) into
// the next form. This script queues the steps, because a scanner types faster than a page loads,
// and keeps the fields and the queue in the tab's storage, so that a reload loses nothing.
//
// A list is such a set of fields with its steps. The form shows one list, the draft. Pressing Book
// moves the draft to the bookings and starts another, so later scans can never join it. A booking
// is "waiting" until it is "booked", or "held" until someone edits it again.
"use strict";

const SCANS_PER_REQUEST = 100;
const SLOW_MS = 1500;
const SAME_CUSTOMER_MS = 5000; // After a longer wait, the next scan may be for someone else.
const NAMES_SHOWN = 6;

function fieldsOf(form) {
  const fields = new URLSearchParams(new FormData(form));
  fields.delete("code");
  return fields.toString();
}

function linesOf(form) {
  return [...form.querySelectorAll("#draft-lines li")].map(
    (line) => `${line.querySelector("[name^=quantity]").value} × ${line.querySelector("b").textContent}`,
  );
}

function unsentScans(list) {
  const counts = new Map();
  for (const { code } of list.steps) if (code) counts.set(code, (counts.get(code) || 0) + 1);
  return [...counts].map(([code, count]) => `${count} × ${code}`);
}

const hasSentLines = (list) => /(^|&)quantity\./.test(list.fields);
const hasLines = (list) => list.steps.some((step) => step.code) || hasSentLines(list);
const newKey = () => `page-${crypto.getRandomValues(new Uint32Array(3)).join("-")}`;
const kindSteps = (list) => list.steps.filter((step) => step.do?.startsWith("kind "));

function runScanScreen(form) {
  const url = form.getAttribute("action");
  const code = form.elements.code;
  const storageKey = `draft ${url} ${form.dataset.owner}`;
  let { bookings = [], ...draft } = JSON.parse(sessionStorage.getItem(storageKey)) || { fields: fieldsOf(form), steps: [] };
  let isShown = draft.fields === fieldsOf(form); // Whether the form shows draft.fields.
  let isSending = false;
  let watchedUntil = 0; // Until this time, the last booking returns to the form if it is rejected.

  const firstWaiting = () => bookings.find((each) => each.status === "waiting");
  const nextToSend = () => firstWaiting() || (draft.steps.length ? draft : null);

  function save() {
    sessionStorage.setItem(storageKey, JSON.stringify({ ...draft, bookings }));
    for (const part of form.querySelectorAll("#settings, #collected")) part.inert = !isShown;
    form.setAttribute("aria-busy", Boolean(nextToSend()));
    byId("unsent").textContent = unsentScans(draft).join(", ");
    const fresh = byId("bookings").cloneNode();
    fresh.append(...bookings.map(describe));
    update(byId("bookings"), fresh);
  }

  function describe(booking, at) {
    const row = byId(`booking-${booking.status}`).content.firstElementChild.cloneNode(true);
    const fields = new URLSearchParams(booking.fields);
    const kind = kindSteps(booking).at(-1)?.do || `kind ${fields.get("kind")}`;
    const tab = [...form.querySelectorAll(".tabs button")].find((each) => each.value === kind);
    const lines = [...(booking.lines || []), ...unsentScans(booking)];
    const goods = lines.slice(0, NAMES_SHOWN).join(", ") + (lines.length > NAMES_SHOWN ? ", …" : "");
    row.querySelector("small").textContent = [tab?.textContent, fields.get("reference"), goods].filter(Boolean).join(" · ");
    row.querySelector("p").textContent = booking.problem || "";
    row.querySelector("a")?.setAttribute("href", booking.link);
    row.querySelector("button")?.setAttribute("value", at);
    return row;
  }

  function enqueue(step) {
    if (step.do !== "book") draft.steps.push(step);
    else if (hasLines(draft)) queueBooking();
    send();
  }

  function queueBooking() {
    if (!firstWaiting()) forgetBooked();
    // A duplicated tab sends the queue too, so a list that has no key yet must get it now.
    draft.steps.push({ do: "book", key: hasSentLines(draft) ? null : newKey() });
    bookings.push(Object.assign(draft, { status: "waiting", problem: "" }));
    watchedUntil = Date.now() + SAME_CUSTOMER_MS;
    // The server gives the new list its key together with the first line.
    const kept = form.dataset.kept.split(" ");
    const settings = [...new URLSearchParams(draft.fields)].filter(([name]) => kept.includes(name));
    draft = { fields: new URLSearchParams(settings).toString(), steps: kindSteps(draft) };
    for (const field of form.querySelectorAll("#settings input")) if (!kept.includes(field.name)) field.value = "";
    clearForm();
  }

  function forgetBooked() {
    bookings = bookings.filter((each) => each.status !== "booked");
  }

  function clearForm() {
    for (const each of document.querySelectorAll("#draft-lines li, #collected details, #finish-draft span, #booked, #problem")) each.remove();
    history.replaceState(null, "", url);
  }

  // Makes a held booking the draft. A draft that has lines is held in its place.
  function reopen(booking) {
    const replacement = hasLines(draft) ? [Object.assign(draft, { status: "held", problem: "" })] : [];
    bookings.splice(bookings.indexOf(booking), 1, ...replacement);
    [draft, isShown, watchedUntil] = [booking, false, 0];
  }

  async function send() {
    save();
    if (isSending) return;
    isSending = true;
    while (nextToSend()) {
      const slow = setTimeout(() => (byId("queued").hidden = false), SLOW_MS);
      while (nextToSend() && !(await sendStep(nextToSend()))) {
        watchedUntil = 0;
        await pause(RETRY_MS);
      }
      clearTimeout(slow);
      byId("queued").hidden = true;
      save();
    }
    isSending = false;
  }

  // Returns false if the request must be repeated. The booking's key is one of the fields.
  async function sendStep(list) {
    const [step] = list.steps;
    const end = list.steps.findIndex((each, at) => !each.code || at === SCANS_PER_REQUEST);
    const scans = list.steps.slice(0, end < 0 ? undefined : end).map((each) => each.code);
    if (step.key) {
      const fields = new URLSearchParams(list.fields);
      fields.set("key", step.key);
      list.fields = fields.toString();
    }
    const sent = list.fields;
    const body = new URLSearchParams(`${sent}&${new URLSearchParams({ code: scans.join("\n"), do: step.do || "" })}`);
    const { status, page, view, address } = await load(url, { method: "POST", body }, TIMEOUT_MS);
    if (view === "sign_in") location.reload();
    if (!view || view === "sign_in" || status >= 500 || status === 408) return false;
    if (list.fields !== sent) return true; // A field was edited meanwhile, so the step is sent again.
    list.steps.splice(0, scans.length || 1);
    const [next, problem] = [page.getElementById("draft"), page.getElementById("problem")];
    if (step.do === "book" && !problem) {
      showBooked(list, page, address);
      return true;
    }
    if (next) Object.assign(list, { fields: fieldsOf(next), lines: linesOf(next) });
    if (list === draft) show(page, step, address);
    else if (problem) showRejected(list, page, step, address);
    return true;
  }

  function showBooked(booking, page, address) {
    Object.assign(booking, { status: "booked", link: page.getElementById("booked").dataset.link });
    if (bookings.length === 1) {
      forgetBooked();
      showOutcome(page, address);
    }
    if (!draft.steps.length) draft.steps.push({ isRestore: true });
    scrollTo(0, 0);
  }

  function showRejected(booking, page, step, address) {
    const steps = booking.steps.filter((each) => each.do !== "book");
    Object.assign(booking, { status: "held", steps, problem: page.getElementById("problem").textContent });
    const isWatched = booking === bookings.at(-1) && Date.now() < watchedUntil;
    if (isWatched && !hasLines(draft) && !code.value && page.getElementById("draft")) {
      reopen(booking);
      return show(page, step, address);
    }
    if (page.getElementById("booked")) showOutcome(page, address); // An earlier version of the list.
    if (!draft.steps.length) draft.steps.push({ isRestore: true });
    scrollTo(0, 0);
    beep();
  }

  function showOutcome(page, address) {
    update(byId("outcome"), page.getElementById("outcome"));
    history.replaceState(null, "", address);
  }

  function show(page, step, address) {
    const marked = () => [...form.querySelectorAll(".attention")].map((each) => each.dataset.key);
    const before = marked();
    if (page.getElementById("draft")) {
      for (const part of form.querySelectorAll("[data-part]")) update(part, page.getElementById(part.id));
      for (const field of form.querySelectorAll("[data-part] :is(input, option)")) showDefault(field);
      for (const link of form.querySelectorAll("a[target]")) link.removeAttribute("target");
      draft.fields = fieldsOf(form);
      isShown = true;
    }
    // An error stays visible while scanning goes on, until a button is pressed.
    const problem = page.getElementById("problem");
    if (problem || step.do) byId("problem")?.remove();
    if (problem) byId("offline").after(problem);
    if (/^(book|again)/.test(step.do)) showOutcome(page, address);
    if (problem) scrollTo(0, 0);
    const isNewestMarked = step.code && form.querySelector("li:first-child.attention");
    if (problem || isNewestMarked || (!step.isRestore && marked().some((key) => !before.includes(key)))) beep();
  }

  // A field that has been edited ignores its attributes.
  function showDefault(field) {
    if (field.tagName === "OPTION") field.selected = field.defaultSelected;
    else if (field.value !== field.defaultValue) field.value = field.defaultValue;
  }

  acceptScanner(code);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const action = event.submitter ? event.submitter.value : "add";
    if (code.value.trim()) enqueue({ code: code.value });
    code.value = "";
    code.focus({ preventScroll: action !== "add" });
    const isRepeated = draft.steps.findLast((step) => step.do || step.code)?.do === action;
    if (action !== "add" && !isRepeated) enqueue({ do: action });
  });
  byId("bookings").addEventListener("click", (event) => {
    if (!event.target.matches("button") || event.detail > 1) return;
    reopen(bookings[event.target.value]);
    clearForm();
    code.focus();
    enqueue({ isRestore: true });
  });
  form.addEventListener("input", (event) => {
    if (event.target === code || !isShown) return;
    Object.assign(draft, { fields: fieldsOf(form), lines: linesOf(form) });
    save();
  });
  form.addEventListener("change", (event) => event.target !== code && enqueue({}));
  // The next digits replace a quantity instead of being appended to it.
  form.addEventListener("focusin", (event) => event.target.matches(".amount input") && event.target.select());
  addEventListener("beforeunload", (event) => firstWaiting() && event.preventDefault());
  addEventListener("pageshow", (event) => event.persisted && location.reload());

  // The form has lines if the address carries a draft, for browsers without JavaScript. Otherwise
  // they are from a scan that the browser submitted before this script had loaded.
  const given = [...form.querySelectorAll("#draft-lines [data-key=code]")].map((field) => ({ code: field.value }));
  if (!isShown && !/[?&]key=/.test(location.search)) draft.steps.push(...given);
  if (given.length) history.replaceState(null, "", url);
  if (!isShown) draft.steps.unshift({ isRestore: true });
  if (!firstWaiting()) forgetBooked(); // They may have been undone on another page.
  // An earlier release kept the presses of Book among the steps.
  for (const step of draft.steps.splice(0)) enqueue(step);
  send();
}

if (byId("draft")) runScanScreen(byId("draft"));
