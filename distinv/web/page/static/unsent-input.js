// The one rule for a person's unfinished work: only sending or discarding it takes it away.
//
// page.js leaves a form alone while it is in use, and does not reload its view. The tab's storage
// brings the input back after a change of language, Back, or a visit to another view.
//
// Sending a form moves its input from INPUT_KEY to SENT_KEY. The next view drops it if the form has
// succeeded, and moves it back if the form was refused or its response never came.
//
// A template needs no marks for this, with these exceptions:
//   data-never-kept    The field or form is not stored.
//   data-kept-minutes  The form's input soon becomes untrue, as a count does.
//   data-discards      The link leaves its form, and discards the input.
//   data-has-pages     The form also sends the input of its other pages.
//   data-redraw        Only the server can add the form's fields. This address does so, and books nothing.
"use strict";

// A reply is the response to a form. It has questions, errors and offers that a live update lacks.
const IS_REPLY = Boolean(document.body.dataset.reply);
const INPUT_KEY = `input ${document.body.dataset.root} ${OWNER}`;
const SENT_KEY = `sent ${INPUT_KEY}`;
const KEPT_MINUTES = 8 * 60; // Yesterday's input must not return.
const VIEW_PARAMETERS = ["lang", "back", "page", "q", "days"]; // These do not change a form's subject.
// scan.js and stocktake.js manage the forms #draft and #scan themselves.
const NEVER_KEPT = "#draft, #scan, [data-never-kept], [type=password], [type=file], [readonly]";
// The identities of the forms that have led to this view. They are finished when its own form is.
let earlierForms = [];
let isRestoring = false;

const isTick = (field) => field.type === "checkbox" || field.type === "radio";
const nameOf = (field) => (field.type === "checkbox" ? `${field.name} ${field.value}` : field.name);
const isKept = (form) => form?.getAttribute("method") === "post" && !form.matches(NEVER_KEPT);

function isEdited(field) {
  if (isTick(field)) return field.checked !== field.defaultChecked;
  if (field.options) return field.selectedIndex > -1 && field.value !== (field.querySelector("[selected]") ?? field[0]).value;
  return field.matches("input, textarea") && (field.value !== field.defaultValue || field.validity.badInput);
}

// Returns whether an element has input, or is a question or an error of a reply.
function isInUse(element) {
  if (IS_REPLY && element.matches("form:has(label, p, fieldset), .notice:has(button), [role=alert]")) return true;
  return element.matches("form") && [...element.elements].some(isEdited);
}

const holdsWork = (node) => node instanceof Element && [node, ...node.querySelectorAll("form, .notice, [role=alert]")].some(isInUse);

// Input returns only to a form with the same address and subject, such as a supplier or a version.
function identityOf(form) {
  let address = form.getAttribute("action") ?? "";
  for (const name of VIEW_PARAMETERS) address = withParameter(address, name, "");
  const hidden = form.dataset.redraw ? [] : [...form.querySelectorAll("[type=hidden]:not([name=key], [name=utc_offset])")];
  form.dataset.identity ??= JSON.stringify([address, form.getAttribute("id"), hidden.map((field) => field.value)]);
  return form.dataset.identity;
}

// Returns the stored input, as {expiresAt, values, earlierForms} by the identity of its form.
function storedInput() {
  const entries = Object.entries(readStored(INPUT_KEY) ?? {});
  return Object.fromEntries(entries.filter(([, input]) => Date.now() < input.expiresAt));
}

// Removes the input of some forms from the storage, and returns it.
function takeInput(identities) {
  const stored = storedInput();
  const taken = Object.fromEntries(identities.map((identity) => [identity, stored[identity] ?? { expiresAt: 0, values: {} }]));
  for (const identity of identities) delete stored[identity];
  store(INPUT_KEY, stored);
  return taken;
}

function storeInput(form, field) {
  const stored = storedInput();
  const values = form.dataset.redraw ? Object.fromEntries(new FormData(form)) : { ...stored[identityOf(form)]?.values };
  if (!form.dataset.redraw) values[nameOf(field)] = field.type === "checkbox" ? field.checked : field.value;
  const expiresAt = Date.now() + (form.dataset.keptMinutes ?? KEPT_MINUTES) * 60_000;
  store(INPUT_KEY, { ...stored, [identityOf(form)]: { expiresAt, values, earlierForms } });
}

// Enters stored values in their original order, so that the view's scripts react as they did before.
function retype(form, values) {
  for (const [name, value] of Object.entries(values)) {
    const field = [...form.elements].find((each) => nameOf(each) === name && (each.type !== "radio" || each.value === value));
    if (!field || field.matches(NEVER_KEPT)) continue;
    if (field.options && ![...field.options].some((option) => option.value === value)) continue;
    field[isTick(field) ? "checked" : "value"] = value;
    if (!isEdited(field)) continue;
    field.closest("details")?.setAttribute("open", "");
    isRestoring = true;
    for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
    isRestoring = false;
    byId("restored").hidden = false;
  }
}

async function redraw(form, input) {
  form.inert = true;
  let response;
  while (!(response = await post(form.dataset.redraw, input.values))) await pause(RETRY_MS);
  form.inert = false;
  form.replaceWith(response.page.querySelector("[data-redraw]") ?? form);
  earlierForms = input.earlierForms;
  byId("restored").hidden = false;
}

function restoreInput() {
  const sent = readStored(SENT_KEY);
  store(SENT_KEY, undefined);
  if (sent && IS_REPLY) earlierForms = Object.keys(sent);
  const isUnanswered = performance.getEntriesByType("navigation")[0]?.type === "back_forward";
  // Such a form may have been booked. With its first key, sending it again is safe.
  if (isUnanswered) for (const input of Object.values(sent ?? {})) if (input.key) input.values.key = input.key;
  if (isUnanswered || document.body.dataset.reply === "final") store(INPUT_KEY, { ...storedInput(), ...sent });
  renewUsedForms(Boolean(sent) && !IS_REPLY);
  for (const form of [...document.forms].filter(isKept)) {
    const input = storedInput()[identityOf(form)];
    if (form.dataset.redraw && IS_REPLY) storeInput(form);
    else if (form.dataset.redraw && input) redraw(form, input);
    else if (input && !earlierForms.includes(identityOf(form))) retype(form, input.values);
  }
}

function noteSentInput(form) {
  const sent = takeInput([identityOf(form), ...earlierForms]);
  const input = sent[identityOf(form)];
  input.key = form.elements.key?.value;
  store(SENT_KEY, sent);
  if (form.matches("[data-has-pages]")) form.addEventListener("formdata", addOtherPages, { once: true });

  function addOtherPages({ formData }) {
    // The server ignores an empty field, so a space stands for an emptied one.
    for (const [name, value] of Object.entries(input.values)) if (!formData.has(name)) formData.set(name, value || " ");
  }
}

addEventListener("input", ({ target: field }) => {
  if (!isRestoring && isKept(field.form) && !field.matches(NEVER_KEPT)) storeInput(field.form, field);
});
addEventListener("submit", ({ target: form, defaultPrevented }) => {
  if (isKept(form) && !defaultPrevented) noteSentInput(form);
});
addEventListener("click", ({ target }) => {
  if (!target.closest("[data-discards]")) return;
  const forms = target.closest("form") ? [target.closest("form")] : [...document.forms];
  takeInput(forms.filter(isKept).map(identityOf));
});
addEventListener("DOMContentLoaded", restoreInput);
