// A scanner ends a code with Enter or Tab. Neither should save the form halfway through.
"use strict";

byId("item")?.addEventListener("keydown", (event) => {
  const { sku, name, barcodes } = event.currentTarget.elements;
  if (event.key === "Enter" && event.target === sku) {
    event.preventDefault();
    name.focus();
  } else if (event.key === "Enter" && event.target.matches(".part input")) {
    event.preventDefault();
    const fields = [...byId("part-rows").querySelectorAll("input")];
    fields[fields.indexOf(event.target) + 1]?.focus();
  } else if (event.key === "Tab" && !event.shiftKey && event.target === barcodes && /.$/.test(barcodes.value)) {
    event.preventDefault();
    barcodes.value += "\n";
  }
});

// Proposes decimal places for a unit such as kg, until the person types their own.
function proposeDecimals(form) {
  const { unit, scale, proposed_for: proposedFor } = form.elements;
  const scales = new Map(Object.entries(JSON.parse(proposedFor.dataset.scales)));
  let isChosen = scale.value !== "0" || scale.type === "hidden" || Boolean(proposedFor.value);
  form.addEventListener("input", ({ target }) => {
    if (target === scale) isChosen = true;
    if (target !== unit && !target.name.startsWith("part.")) return;
    const name = unit.value.trim();
    proposedFor.value = name;
    if (isChosen) return;
    const isKit = [...form.querySelectorAll("[name^='part.']")].some((field) => field.value);
    const needsProposal = !isKit && name !== form.elements.was_unit.value;
    scale.value = (needsProposal && scales.get(name.toLowerCase())) || "0";
  });
}

if (byId("item")) proposeDecimals(byId("item"));

// Keeps an empty row at the end of the parts. A row's name and unit belong to its former code.
byId("part-rows")?.addEventListener("input", ({ currentTarget: rows, target }) => {
  if (target.name.startsWith("part.")) {
    for (const hint of target.closest(".part").querySelectorAll(".of-code")) hint.remove();
  }
  const number = rows.children.length;
  if (!rows.lastElementChild.contains(target) || number >= Number(rows.dataset.most)) return;
  const row = rows.lastElementChild.cloneNode(true);
  for (const field of row.querySelectorAll("input")) {
    field.name = field.name.replace(/\d+$/, number);
    field.value = "";
  }
  rows.append(row);
});

// The next scan then starts a line of its own, and does not run into the first barcode.
byId("barcodes")?.setSelectionRange(byId("barcodes").value.length, byId("barcodes").value.length);
