// Shows that the server is at work, because reading or booking a large file takes a while.
"use strict";

document.addEventListener("submit", (event) => {
  const notice = byId("working");
  (byId("preview-actions") ?? event.target.closest("section"))?.append(notice);
  notice.hidden = false;
});
addEventListener("pageshow", () => (byId("working").hidden = true));

// The file's times are read in the same zone as typed times, and its age is offered as an answer.
byId("upload")?.addEventListener("submit", ({ target: { elements } }) => {
  elements.zone.value = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "";
  elements.saved_s.value = Math.floor((elements.file.files[0]?.lastModified ?? 0) / 1000);
});

// A hidden tick is still sent, so it applies if the visitor changes the kind in the preview.
function showTicksOfKind() {
  const kind = document.querySelector("#upload [name=kind]:checked")?.value;
  for (const tick of document.querySelectorAll("#upload [data-kinds]")) {
    tick.hidden = Boolean(kind) && !tick.dataset.kinds.split(" ").includes(kind);
  }
}
byId("upload")?.addEventListener("change", showTicksOfKind);
addEventListener("pageshow", showTicksOfKind);

// An answer that vouches for one file must not return with the Back button.
addEventListener("pageshow", () => {
  for (const answer of document.querySelectorAll("[data-never-kept]")) answer.checked = false;
});

// After a change, the next step is a new preview. The server enforces that, so this is only a hint.
byId("preview")?.addEventListener("input", () => {
  for (const button of byId("preview-actions").querySelectorAll("button")) {
    button.classList.toggle("plain", button.id !== "update");
  }
});
