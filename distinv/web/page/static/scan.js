// The scan screen, which collects a draft and hands it to the queue of queue.js.
//
// The draft is the form's fields, and the steps (scans and buttons) that the server has yet to apply
// to them. It is kept in the tab's storage, so that a reload loses nothing. The settings, such as
// the kind and the location, change without the server, and a booking reads them from the screen.
// The button therefore books what it names, even during an outage.
//
// If the tab is closed, the next scan screen takes over its list; see queue-backup.js.
"use strict";

const SLOW_MS = 1500;
const SAME_CUSTOMER_MS = 5000; // After a longer wait, the next scan may be for someone else.
const NAMES_SHOWN = 6;

// Describes the lines that a form shows, as in "2 × Mug".
function linesOf(form) {
  return [...form.querySelectorAll("#draft-lines li")].map(
    (line) => `${line.querySelector("[name^=quantity]").value} × ${line.querySelector("b").title}`,
  );
}

const purposeOf = (list) => ["kind", "against", "arrival"].map((name) => new URLSearchParams(list.fields).get(name)).join();
const hasSentLines = (list) => /(^|&)quantity\./.test(list.fields);
const hasLines = (list) => hasSentLines(list) || list.steps.some((step) => step.code);

// A field that has been edited ignores its attributes, so patching them is not enough.
function showDefault(field) {
  if (field.tagName === "OPTION") field.selected = field.defaultSelected;
  else if (field.value !== field.defaultValue) field.value = field.defaultValue;
}

class ScanScreen {
  isSending = false;
  // Whether the latest request for the draft got no answer.
  hasFailed = false;
  slowTimer = null;
  // Whether the form has the draft's lines. After a reload, the server must render them first.
  isShown = true;
  // Until this cluster time, the last booking returns to the form if it is refused.
  watchedUntil = 0;
  // Whether somebody works here, whose next scan must not join the list of another tab.
  isInUse = false;

  constructor(form) {
    this.form = form;
    this.code = form.elements.code;
    this.path = form.getAttribute("action").split("?")[0];
    this.storageKey = `draft ${this.path} ${form.dataset.owner}`;
    this.backup = new QueueBackup(`list ${form.dataset.owner}`);
    this.draft = { fields: fieldsOf(form), steps: [], lines: linesOf(form) };
  }

  get url() {
    if (!byId("chosen-location")) return this.path;
    return `${this.path}?${new URLSearchParams({ location: document.body.dataset.location })}`;
  }

  // --- starting ---------------------------------------------------------------------------------

  start() {
    this.listen();
    this.listenToUnsentRows();
    let [stored] = this.backup.resume([readStored(this.storageKey)].filter(Boolean));
    const givenCodes = [...this.form.querySelectorAll("#draft-lines [data-key=code]")];
    // The form has lines if the address carries a draft, for browsers without JavaScript. Otherwise
    // they are from a scan that the browser submitted before this script had loaded.
    const isFromAddress = /[?&]key=/.test(location.search);
    // The links "Receive the goods" and "Send goods" choose the settings.
    if (!isFromAddress && /[?&](against|start)=/.test(location.search)) stored = this.followLink(stored);
    if (givenCodes.length) showAddress(this.url);
    if (stored) {
      // A list stays at the location for which it was scanned. An empty one follows a new choice.
      const chosen = document.body.dataset.location;
      if (!hasLines(stored) && chosen !== (stored.chosen ?? "")) {
        stored.fields = withFields(stored.fields, { location: this.form.elements.location.value });
      }
      this.restore(stored);
      if (!isFromAddress) this.draft.steps.push(...givenCodes.map((field) => ({ code: field.value })));
    }
    this.send();
    this.exchangeWithOtherTabs();
    setInterval(() => this.exchangeWithOtherTabs(), RETRY_MS);
  }

  // Returns the stored list if it has the link's purpose. Otherwise, that list is set aside.
  followLink(stored) {
    this.isInUse = true;
    // A reload or another language must not follow the link again.
    document.body.dataset.url = this.url;
    showAddress(this.url);
    for (const link of document.querySelectorAll("a[lang]")) link.href = withParameter(this.url, "lang", link.lang);
    if (!stored || !hasLines(stored)) return null;
    const prepared = this.draft;
    if (purposeOf(stored) === purposeOf(prepared)) return stored;
    this.open(stored);
    this.setAside();
    this.open(prepared);
    return null;
  }

  restore(stored) {
    this.open({ ...stored, steps: stored.steps.filter((step) => !step.isRestore) });
    this.followList();
  }

  // --- other tabs -------------------------------------------------------------------------------

  // Returns the draft as it is stored. A tab has only one list, so the id is always the same.
  storedDraft() {
    return { ...this.draft, id: "list", chosen: document.body.dataset.location };
  }

  backUp() {
    this.backup.write(hasLines(this.draft) ? [this.storedDraft()] : []);
  }

  exchangeWithOtherTabs() {
    this.giveUpTakenList();
    this.backUp();
    if (this.isInUse || hasLines(this.draft)) return;
    const [list] = this.backup.takeAbandoned({ onlyOne: true });
    if (!list) return;
    this.restore(list);
    byId("taken-over").hidden = false;
    this.send();
  }

  // Another tab may have taken over the list while this one was asleep.
  giveUpTakenList() {
    if (this.backup.withoutLost([this.storedDraft()]).length) return;
    this.startDraft();
    this.isInUse = false;
    this.save();
  }

  listen() {
    const { form, code } = this;
    acceptScanner(code);
    const arrival = form.elements.arrived_at;
    form.noValidate = true; // An incomplete time must stop only the booking, and not the scans.
    onScanInto(arrival, () => {
      const notice = { id: "problem", className: "notice bad", textContent: arrival.dataset.misplaced };
      this.showProblem(Object.assign(document.createElement("p"), notice));
      beep();
    });
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.giveUpTakenList();
      this.isInUse = true;
      const action = event.submitter ? event.submitter.value : "add";
      if (action.startsWith("book") && !this.hasValidHeader()) return;
      this.withdrawOffer();
      if (code.value.trim()) this.draft.steps.push({ code: code.value, shownSeq: byId("shown-seq").dataset.seq });
      code.value = "";
      code.focus({ preventScroll: action !== "add" });
      if (action !== "add") this.press(action);
      this.send();
    });
    form.addEventListener("input", (event) => {
      this.isInUse = true;
      if (event.target === code || event.target.closest("#unsent")) return;
      if (event.target.name === "location" || event.target.closest("#draft-lines")) this.withdrawOffer();
      if (event.target.name === "location") this.offerDestinations();
      if (event.target.name === "location") byId("workplace-changed").hidden = true;
      this.readForm();
      this.save();
    });
    form.addEventListener("change", (event) => {
      if (event.target === code || event.target === arrival) return;
      this.draft.steps.push({}); // The server checks the new value.
      this.send();
    });
    // The next digits replace a quantity instead of being appended to it.
    form.addEventListener("focusin", (event) => {
      if (event.target.matches(".amount input")) event.target.select();
    });
    addEventListener("pageshow", (event) => {
      if (event.persisted) reloadView();
    });
    onRowAction("edit", (entry) => {
      if (isWaiting(entry) && !queue.withdraw(entry)) return;
      if (entry.madeAt === undefined) queue.settleTime(entry);
      this.reopen(entry, entry.madeAt);
      this.clearNotices();
      code.focus();
      this.send();
    });
    queue.changeListeners.push(() => this.showProgress());
    queue.onOutcome = (entry, response) => {
      if (entry.type === "booking") this.showBookingOutcome(entry, response);
    };
  }

  listenToUnsentRows() {
    byId("unsent").addEventListener("input", ({ target }) => {
      const row = target.closest("li");
      row.dataset.key = setUnsentQuantity(this.draft, row.dataset.key, target.value);
      this.withdrawOffer();
      this.send();
    });
    byId("unsent").addEventListener("click", (event) => {
      // The second click of a double click would hit the row that has moved up.
      if (!event.target.matches(".remove") || event.detail > 1) return;
      removeUnsentRow(this.draft, event.target.closest("li").dataset.key);
      this.withdrawOffer();
      this.readForm();
      this.code.focus({ preventScroll: true });
      this.send();
    });
  }

  // --- settings ---------------------------------------------------------------------------------

  // Asks for what is missing. The server would refuse the booking too, but only after an outage.
  hasValidHeader() {
    const { location: place, arrived_at: time } = this.form.elements;
    place.required = true;
    return place.reportValidity() && time.reportValidity();
  }

  settingFields() {
    return [...this.form.querySelectorAll("#settings :is(input, select)")];
  }

  // Returns the settings as the screen shows them.
  settings() {
    return Object.fromEntries(this.settingFields().map((field) => [field.name, field.value]));
  }

  showSettings(fields) {
    const values = new URLSearchParams(fields);
    this.offerRecord(values.get("against"));
    for (const field of this.settingFields()) {
      if (field.name === "kind") this.showKind(values.get("kind"));
      else field.value = values.get(field.name) || "";
      if (field.name === "location") this.offerDestinations(); // The destination is set after it.
    }
    this.offerDestinations(); // The stored destination may be empty, or no longer on offer.
    if (values.get("arrived_at")) this.form.querySelector(".when").open = true;
  }

  // A list keeps its order or shipment, even if the server could not list that one.
  offerRecord(reference) {
    const field = this.form.elements.against;
    if (!reference) return;
    if (![...field.options].some((option) => option.value === reference)) field.add(new Option(reference, reference));
    field.closest("label").hidden = false;
  }

  // Changes the tab, the visible settings, the button and the submitted kind, all at once.
  showKind(kind) {
    const tabs = [...this.form.querySelectorAll(".tabs button")];
    const chosen = tabs.find((tab) => tab.value === `kind ${kind}`);
    if (!chosen) return; // The credential no longer allows this kind.
    for (const tab of tabs) tab.setAttribute("aria-current", tab === chosen);
    for (const part of this.form.querySelectorAll("[data-kind]")) part.hidden = !part.dataset.kind.split(" ").includes(kind);
    this.form.querySelector("button[value=book]").textContent = chosen.dataset.book;
    this.form.elements.kind.value = kind;
    const locationLabel = byId("location-label");
    if (locationLabel) locationLabel.textContent = chosen.dataset.location;
  }

  followLocation() {
    if (this.form.elements.kind.value === "move") return; // Its source can be another branch.
    const field = this.form.elements.location;
    const isChosen = document.body.dataset.location || field.options;
    if (field.value && isChosen) chooseLocation(field.value);
  }

  // Replaces the source of a move with the workplace, or asks again if there is none.
  leaveMove() {
    const { kind, location: field } = this.form.elements;
    const chosen = document.body.dataset.location;
    const isOffered = [...(field.options ?? [])].some((option) => option.value === chosen);
    if (kind.value !== "move" || !isOffered) return;
    field.value = chosen;
    this.offerDestinations();
  }

  // A move can go to any location except its source.
  offerDestinations() {
    const { location: source, destination } = this.form.elements;
    if (!source.options) return; // There is only one location.
    const chosen = destination.value;
    const prompts = [...destination.options].filter((option) => !option.value);
    const others = JSON.parse(this.form.dataset.destinations).filter((name) => name !== source.value);
    const options = others.map((name) => new Option(name, name, false, name === chosen));
    if (options.length > 1) options.unshift(...prompts);
    destination.replaceChildren(...options);
  }

  // --- changing the draft -----------------------------------------------------------------------

  // Handles a button, if possible without the server, so that the screen shows its effect at once.
  press(action) {
    const [verb, argument] = action.split(" ");
    if (verb === "book") {
      this.book(action);
      return;
    }
    if (verb === "choose" || verb === "again") {
      const isRepeated = this.draft.steps.at(-1)?.do === action;
      if (!isRepeated) this.draft.steps.push({ do: action });
      return;
    }
    if (verb === "kind" && argument !== "move") this.leaveMove();
    if (verb === "kind") this.showKind(argument);
    if (verb === "remove") this.form.querySelector(`#draft-lines [data-key="${argument}"]`).remove();
    if (verb === "clear") this.startDraft();
    byId("problem")?.remove();
    this.readForm();
    this.draft.steps.push({}); // The server updates the warnings about the stock.
  }

  // Copies the person's changes from the form to the draft.
  readForm() {
    const { draft, form } = this;
    if (this.isShown) {
      draft.fields = fieldsOf(form);
      draft.lines = linesOf(form);
    } else {
      draft.fields = withFields(draft.fields, this.settings());
    }
    if (!hasLines(draft)) delete draft.madeAt; // The next scan starts a new booking.
  }

  startDraft() {
    this.clearLines();
    byId("taken-over").hidden = true;
    this.draft = { fields: fieldsOf(this.form), steps: [], lines: [] };
    this.isShown = true;
  }

  // Makes a list the draft. Its settings appear at once, and its lines when the server answers.
  open({ fields, steps, lines = [], madeAt, doubtMs }) {
    this.clearLines();
    this.showSettings(fields);
    this.draft = { fields, steps: [{ isRestore: true }, ...steps], lines, madeAt, doubtMs };
    this.isShown = false;
  }

  // Makes the location of an opened list the workplace, and says so if that is a change.
  followList() {
    const before = document.body.dataset.location;
    this.followLocation();
    const workplace = document.body.dataset.location;
    byId("workplace-changed").hidden = workplace === before || !hasLines(this.draft);
    byId("workplace-changed").querySelector("b").textContent = workplace;
  }

  setAside() {
    queue.add({ ...this.toEntry(), status: "held", madeAt: this.draft.madeAt ?? null, problem: this.form.dataset.setAside });
  }

  // Makes a held booking the draft, to be booked with the time `madeAt` if that is still usable. A
  // draft that has lines is held in its place.
  reopen(entry, madeAt) {
    if (hasLines(this.draft)) this.setAside();
    const isUsable = typeof madeAt === "number" && clock.now() - madeAt < Number(this.form.dataset.ageMax);
    const fields = withFields(entry.fields, entry.fixed);
    this.open({ ...entry, fields, madeAt: isUsable ? madeAt : undefined });
    this.followList();
    this.watchedUntil = 0;
    this.save();
    queue.remove(entry);
  }

  // Moves the draft to the queue and starts another, so that later scans can never join it.
  book(action) {
    if (!hasLines(this.draft)) return;
    if (!queue.next()) queue.forgetBooked();
    const entry = this.toEntry(action);
    // A booking cannot be withdrawn after an attempt, so in an outage a harmless request goes first.
    const isOutage = !byId("offline").hidden || !byId("queued").hidden || this.hasFailed;
    if (isOutage && !entry.steps.length) entry.steps.push({});
    queue.addUnsent(entry);
    this.watchedUntil = clock.now() + SAME_CUSTOMER_MS;
    const kept = this.form.dataset.kept.split(" ");
    for (const field of this.settingFields()) {
      if (!kept.includes(field.name)) field.value = "";
    }
    this.form.querySelector(".when").open = false;
    this.startDraft();
    this.clearNotices();
    byId("workplace-changed").hidden = true;
  }

  // Returns the draft as an entry for the queue.
  toEntry(action = "book") {
    const { draft } = this;
    const settings = this.settings();
    // The server gives a list its key with the first line, so that a duplicated tab has the same.
    if (!hasSentLines(draft)) settings.key = newKey();
    return {
      type: "booking",
      url: this.url,
      fields: draft.fields,
      // Other steps only refresh the screen, or would add lines that the person has not seen.
      steps: draft.steps.filter((step) => step.code || step.do?.startsWith("choose ")),
      fixed: { ...settings, do: action },
      lines: draft.lines,
      label: this.describe(settings),
      madeAt: draft.madeAt,
      doubtMs: draft.doubtMs,
    };
  }

  // Describes the draft, as in "Sale · shop · R-17 · 2 × Mug".
  describe(settings) {
    const parts = [this.form.querySelector(".tabs [aria-current=true]").textContent];
    if (settings.kind === "move") parts.push(`${settings.location} → ${settings.destination}`);
    else if (byId("location-label")) parts.push(settings.location);
    const record = this.form.elements.against.selectedOptions[0];
    if (settings.kind === "delivery" && settings.against) parts.push(record.text);
    if (settings.kind !== "delivery" && settings.reference) parts.push(settings.reference);
    if (settings.arrived_at) parts.push(localTime(new Date(settings.arrived_at)));
    const goods = [...this.draft.lines, ...scanRows(this.draft).map(describeRow)];
    if (goods.length > NAMES_SHOWN) goods.splice(NAMES_SHOWN, Infinity, "…");
    return [...parts, goods.join(", ")].join(" · ");
  }

  // --- sending the draft's steps ----------------------------------------------------------------

  save() {
    this.followLocation();
    const isStored = store(this.storageKey, this.storedDraft());
    if (!isStored) store(this.storageKey, null); // A reload must not bring back lines that were booked.
    this.backUp();
    this.showProgress();
  }

  async send() {
    this.save();
    if (this.isSending) return;
    this.isSending = true;
    while (this.draft.steps.length) {
      await this.sendNextStep();
      this.save();
    }
    this.isSending = false;
  }

  async sendNextStep() {
    const { draft } = this;
    const { fields: sentFields, steps: sentSteps } = draft;
    const { response, stepsSent } = await sendStep(this.url, draft);
    this.hasFailed = !response;
    if (!response) {
      await pause(RETRY_MS);
      return;
    }
    // The response is out of date if the draft was booked or edited in the meantime.
    if (draft !== this.draft || draft.fields !== sentFields || draft.steps !== sentSteps) return;
    const [step] = draft.steps.splice(0, stepsSent);
    this.showStep(step, response);
  }

  // --- showing ----------------------------------------------------------------------------------

  // Shows what the draft contains beyond the form, and a warning once the server is slow.
  showProgress() {
    const { draft } = this;
    byId("original-time").hidden = !draft.madeAt;
    if (draft.madeAt) byId("original-time").querySelector("b").textContent = localTime(new Date(draft.madeAt));
    const isBusy = Boolean(draft.steps.length || queue.next());
    this.form.setAttribute("aria-busy", isBusy);
    if (isBusy) {
      this.slowTimer ??= setTimeout(() => {
        byId("queued").hidden = false;
        this.showProgress();
      }, SLOW_MS);
    } else {
      clearTimeout(this.slowTimer);
      this.slowTimer = null;
      byId("queued").hidden = true;
    }
    const unshownLines = this.isShown ? [] : lineRows(draft);
    const isSlow = !byId("queued").hidden;
    showUnsentRows(isSlow ? [...scanRows(draft).reverse(), ...unshownLines] : []);
  }

  // Shows the response to a step, and beeps if the step has caused a problem.
  showStep(step, response) {
    const markedBefore = this.markedLines();
    if (response.page.getElementById("draft")) this.showForm(response.page);
    if (step.do?.startsWith("again ")) this.showNotice(response);
    // An error stays visible while scanning goes on, until a button is pressed.
    if (step.do) byId("problem")?.remove();
    const problem = response.page.getElementById("problem");
    if (problem) this.showProblem(problem);
    const isScanMarked = step.code && this.form.querySelector("li:first-child.attention");
    const hasNewMark = !step.isRestore && this.markedLines().some((id) => !markedBefore.includes(id));
    if (problem || isScanMarked || hasNewMark) beep();
  }

  markedLines() {
    return [...this.form.querySelectorAll(".attention")].map((line) => line.dataset.key);
  }

  showForm(page) {
    const { form } = this;
    for (const part of form.querySelectorAll("[data-part]")) update(part, page.getElementById(part.id));
    for (const field of form.querySelectorAll("[data-part] :is(input, option)")) showDefault(field);
    // Links open a new tab only for browsers without JavaScript, which would lose the draft.
    for (const link of form.querySelectorAll("a[target]")) link.removeAttribute("target");
    this.isShown = true;
    this.readForm();
  }

  showBookingOutcome(entry, response) {
    if (entry.status === "held") {
      this.showRefusal(entry, response);
    } else if (queue.own("booking").length === 1 && !entry.problem) {
      queue.remove(entry); // A single booking gets the full notice, with its Undo button.
      this.showNotice(response);
    }
    // The stock has changed, so the draft's figures are out of date.
    if (!this.draft.steps.length) this.draft.steps.push({ isRestore: true });
    scrollTo(0, 0);
    this.send();
  }

  // Returns a refused booking to the form if its customer is still there. The goods have then not
  // left yet, so the booking does not keep its time.
  showRefusal(entry, response) {
    if (response.page.getElementById("booked")) this.showNotice(response); // An earlier version.
    const isWatched = entry === queue.own("booking").at(-1) && clock.now() < this.watchedUntil;
    const isFormInUse = hasLines(this.draft) || this.code.value || !this.hasSettingsOf(entry);
    const problem = response.page.getElementById("problem");
    if (!isWatched || entry.isDelayed || isFormInUse || !problem) return;
    // Without its time, such a booking would land on top of the count.
    if (response.page.querySelector("[data-counted-since]")) return;
    const isOld = clock.now() - entry.madeAt > SAME_CUSTOMER_MS;
    this.reopen(entry, isOld ? entry.madeAt : undefined);
    this.showProblem(problem);
    if (entry.offer) byId("offer").replaceWith(response.page.getElementById("offer"));
  }

  // An offer holds only for the goods that were refused.
  withdrawOffer() {
    byId("offer").hidden = true;
    byId("offer").replaceChildren();
  }

  // A person who has chosen another kind or location has moved on to the next booking.
  hasSettingsOf(entry) {
    const { kind, location } = this.settings();
    return kind === entry.fixed.kind && location === entry.fixed.location;
  }

  showProblem(problem) {
    byId("problem")?.remove();
    byId("offline").after(problem);
    scrollTo(0, 0);
  }

  // Shows a response's "Booked" notice, and takes its address so that a reload keeps the notice.
  showNotice({ page, address }) {
    update(byId("outcome"), page.getElementById("outcome"));
    showAddress(address);
  }

  clearLines() {
    const parts = "#draft-lines li, #collected details, #counted-question, #open-order, #differences, #shipment, #finish-draft span";
    for (const part of this.form.querySelectorAll(parts)) part.remove();
  }

  clearNotices() {
    this.withdrawOffer();
    byId("booked")?.remove();
    byId("problem")?.remove();
    showAddress(this.url);
  }
}

const scanScreen = byId("draft") && new ScanScreen(byId("draft"));
scanScreen?.start();
