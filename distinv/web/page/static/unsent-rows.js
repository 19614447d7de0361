// The parts of a draft that the server has not rendered: new scans, and the lines of a restored list.
// They are shown as rows {key, code, quantity}, which can be edited and removed during an outage.
"use strict";

const describeRow = ({ code, quantity }) => `${quantity} × ${code}`;

// The scans of one code share a row. A scan with a typed quantity has a row of its own.
const rowKeyOf = (step) => step.rowKey ?? (step.code && `scan ${step.code}`);

// Returns the rows of a draft's scans, oldest first.
function scanRows(draft) {
  const rows = new Map();
  for (const step of draft.steps) {
    if (!step.code) continue;
    const key = rowKeyOf(step);
    const earlierScans = rows.get(key)?.quantity ?? 0;
    rows.set(key, { key, code: step.code, quantity: step.quantity ?? earlierScans + 1 });
  }
  return [...rows.values()];
}

// Returns the rows of the lines in a draft's fields. Their key is the line's id; see draft.py.
function lineRows(draft) {
  const fields = new URLSearchParams(draft.fields);
  const rows = [];
  for (const [name, code] of fields) {
    const [kind, key] = name.split(".");
    const startsLine = key && (kind === "sku" || kind === "code");
    if (startsLine) rows.push({ key, code, quantity: fields.get(`quantity.${key}`) ?? "" });
  }
  return rows;
}

function replaceLines(draft, fields) {
  draft.fields = fields;
  draft.lines = lineRows(draft).map(describeRow);
}

// Returns the row's new key.
function setUnsentQuantity(draft, key, quantity) {
  const first = draft.steps.find((step) => rowKeyOf(step) === key);
  if (!first) {
    replaceLines(draft, withFields(draft.fields, { [`quantity.${key}`]: quantity }));
    return key;
  }
  const typed = { ...first, quantity, rowKey: first.rowKey ?? newKey() };
  const steps = draft.steps.map((step) => (step === first ? typed : step));
  draft.steps = steps.filter((step) => step === typed || rowKeyOf(step) !== key);
  return typed.rowKey;
}

function removeUnsentRow(draft, key) {
  const otherSteps = draft.steps.filter((step) => rowKeyOf(step) !== key);
  if (otherSteps.length < draft.steps.length) {
    draft.steps = otherSteps;
    return;
  }
  const otherFields = [...new URLSearchParams(draft.fields)].filter(([name]) => !name.endsWith(`.${key}`));
  replaceLines(draft, new URLSearchParams(otherFields).toString());
}

function showUnsentRows(rows) {
  showRows(byId("unsent"), rows.map(unsentRowElement));
  for (const field of byId("unsent").querySelectorAll("input")) showDefault(field);
}

function unsentRowElement({ key, code, quantity }) {
  const element = byId("unsent-row").content.firstElementChild.cloneNode(true);
  element.dataset.key = key;
  element.querySelector("b").textContent = code;
  element.querySelector("input").defaultValue = quantity;
  for (const control of element.querySelectorAll("[aria-label]")) {
    control.ariaLabel = control.ariaLabel.replace("{name}", () => code);
  }
  return element;
}
