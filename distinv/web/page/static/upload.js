// Shows that the server is at work, because reading or booking a large file takes a while.
"use strict";

document.addEventListener("submit", (event) => {
  const notice = byId("working");
  event.target.closest("section")?.append(notice);
  notice.hidden = false;
});
addEventListener("pageshow", () => (byId("working").hidden = true));

// A hidden tick is still sent, so it applies if the visitor changes the kind in the preview.
function showTicksOfKind() {
  const kind = document.querySelector("#upload [name=kind]:checked")?.value;
  for (const tick of document.querySelectorAll("#upload [data-kinds]")) {
    tick.hidden = Boolean(kind) && !tick.dataset.kinds.split(" ").includes(kind);
  }
}
byId("upload")?.addEventListener("change", showTicksOfKind);
addEventListener("pageshow", showTicksOfKind);

// The preview no longer shows what the visitor has chosen, so it must not be booked.
function requireNewPreview({ currentTarget: section }) {
  const outdated = "#decision [value=book] ~ button, #questions button";
  for (const button of document.querySelectorAll(outdated)) button.disabled = true;
  // Submitting the other form would drop this form's changes.
  for (const control of document.querySelectorAll(":is(#columns, #upload-header) :is(input, select, button)")) {
    control.disabled = !section.contains(control);
  }
  section.querySelector("button").classList.remove("plain");
}
byId("columns")?.addEventListener("change", requireNewPreview);
byId("upload-header")?.addEventListener("input", requireNewPreview);
byId("questions")?.addEventListener("change", () => {
  // Only doubts have a preselected answer, which booking would confirm instead of the chosen one.
  if (!byId("questions").querySelector("[checked]:not(:checked)")) return;
  for (const button of document.querySelectorAll("#decision [value=book] ~ button")) button.disabled = true;
  byId("questions").querySelector("button").classList.remove("plain");
});
