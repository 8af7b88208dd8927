// The player of a saved page. `slides.py` writes the data. Only rows, which it has escaped, become markup.
const FRAME_MS = 500;
const ADDRESS_MS = 300; // browsers ignore an address that changes too often, as under a dragged slider
const PNG_SCALE = 2;
const LETTERS = "abcdef";
const NO_ANSWER = -1;

const element = (id) => document.getElementById(id);
const { steps, rowHeight, margin } = JSON.parse(element("story").textContent);
const drawings = await unpack(element("drawings").textContent);
const screen = element("screen").querySelector("svg");
const last = steps.length - 1;
const answers = new Map(); // the step of a question -> the viewer's choice

let at = 0;
let frame = 0;
let stopsAt = null; // the step at which playing ends; null during a pause
let timer = 0;
let addressTimer = 0;

function unpack(base64) {
  const bytes = Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
  return new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
}

const isQuestion = (step) => step.choices.length > 0;
const awaitsAnswer = () => isQuestion(steps[at]) && !answers.has(at);

// ---- drawing

function draw(svg, rows) {
  const placed = rows.map((row, y) => `<g transform="translate(0 ${y * rowHeight})">${drawings.rows[row]}</g>`);
  svg.querySelector("g").innerHTML = placed.join("");
}

function choiceButton(text, choice) {
  const button = document.createElement("button");
  button.textContent = text;
  button.setAttribute("aria-pressed", answers.get(at) === choice);
  button.onclick = () => answer(choice);
  return button;
}

function showVerdict(step) {
  const question = steps.slice(0, at).findLastIndex(isQuestion);
  const given = step.answer === null ? NO_ANSWER : (answers.get(question) ?? NO_ANSWER);
  const isRight = given === step.answer;
  let text = "";
  if (given !== NO_ANSWER) {
    text = isRight ? "You were right." : `You said ${steps[question].choices[given]}`;
  }
  element("verdict").textContent = text;
  element("verdict").className = isRight ? "right" : "";
}

function showStep() {
  const step = steps[at];
  element("scene").textContent = step.scene;
  element("command").textContent = step.command ? `$ kvctl ${step.command}` : step.waiting && `waiting ${step.waiting}`;
  element("caption").textContent = step.caption;
  element("claim").textContent = step.claim;
  element("claim").className = step.holds ? "" : "failed";
  showVerdict(step);
  const buttons = step.choices.map(choiceButton);
  if (isQuestion(step)) buttons.push(choiceButton("Just show me", NO_ANSWER));
  element("choices").replaceChildren(...buttons);
  element("slider").value = at + 1;
  element("address").textContent = `${at + 1} / ${steps.length}`;
  element("address").href = `#${at + 1}`;
  element("play").textContent = stopsAt === null ? "Play" : "Pause";
  element("play").disabled = awaitsAnswer();
  element("back").disabled = at === 0;
  element("forward").disabled = at === last || awaitsAnswer();
  clearTimeout(addressTimer);
  addressTimer = setTimeout(() => history.replaceState(null, "", `#${at + 1}`), ADDRESS_MS);
}

// ---- moving

function showFrame(number) {
  clearTimeout(timer);
  frame = number;
  draw(screen, drawings.steps[at].frames[frame]);
  if (stopsAt === null) return;
  if (frame === steps[at].picture && (at === stopsAt || awaitsAnswer())) {
    pause();
  } else {
    timer = setTimeout(playOn, frame === steps[at].picture ? 1000 * standSeconds() : FRAME_MS);
  }
}

function standSeconds() {
  const [step, before] = [steps[at], steps[at - 1]];
  const isNews = step.claim || step.caption !== before?.caption;
  return Math.max(step.lookSeconds, isNews ? step.readSeconds : 0);
}

function playOn() {
  if (frame + 1 < drawings.steps[at].frames.length) {
    showFrame(frame + 1);
  } else {
    playFrom(at + 1, stopsAt);
  }
}

function playFrom(first, until) {
  at = first;
  stopsAt = until;
  showStep();
  showFrame(0);
}

function pause() {
  clearTimeout(timer);
  stopsAt = null;
  showStep();
}

function go(step) {
  at = Math.max(0, Math.min(last, step));
  pause();
  showFrame(steps[at].picture);
}

function forward() {
  if (!awaitsAnswer()) go(at + 1);
}

function toggle() {
  if (stopsAt !== null) {
    pause();
  } else if (at === last) {
    playFrom(0, last);
  } else if (!awaitsAnswer()) {
    stopsAt = last;
    showStep();
    showFrame(frame);
  }
}

// After an answer the page plays what the cluster did, up to the outcome.
function answer(choice) {
  answers.set(at, choice);
  const outcome = steps.findIndex((step, number) => number > at && step.claim);
  playFrom(at + 1, outcome < 0 ? last : outcome);
}

// ---- saving a picture

function pictureAddress() {
  const { heading, frames } = drawings.steps[at];
  const rows = [...heading, ...frames[frame]];
  const height = rows.length * rowHeight + 2 * margin;
  const svg = screen.cloneNode(true);
  svg.setAttribute("height", height);
  svg.setAttribute("viewBox", `0 0 ${svg.getAttribute("width")} ${height}`);
  draw(svg, rows);
  return `data:image/svg+xml;charset=utf-8,${encodeURIComponent(new XMLSerializer().serializeToString(svg))}`;
}

async function asPng(address) {
  const image = new Image();
  image.src = address;
  await image.decode();
  const canvas = document.createElement("canvas");
  canvas.width = PNG_SCALE * image.width;
  canvas.height = PNG_SCALE * image.height;
  canvas.getContext("2d").drawImage(image, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL("image/png");
}

async function save(format) {
  const page = decodeURIComponent(location.pathname.split("/").pop()).replace(/\.html?$/, "");
  const link = document.createElement("a");
  link.download = `${page || "step"}-${at + 1}.${format}`;
  link.href = format === "png" ? await asPng(pictureAddress()) : pictureAddress();
  link.click();
}

// ---- input

const KEYS = {
  " ": toggle,
  ArrowRight: forward,
  PageDown: forward,
  ArrowLeft: () => go(at - 1),
  PageUp: () => go(at - 1),
  Home: () => go(0),
  End: () => go(last),
};

function onKey(event) {
  if (event.altKey || event.ctrlKey || event.metaKey) return;
  const choice = [...LETTERS].indexOf(event.key.toLowerCase());
  if (choice >= 0 && choice < steps[at].choices.length) {
    answer(choice);
  } else if (event.key in KEYS) {
    event.preventDefault();
    KEYS[event.key]();
  }
}

const addressedStep = () => (parseInt(location.hash.slice(1), 10) || 1) - 1;

element("slider").max = steps.length;
element("slider").oninput = (event) => go(event.target.value - 1);
element("back").onclick = () => go(at - 1);
element("forward").onclick = forward;
element("play").onclick = toggle;
element("png").onclick = () => save("png");
element("svg").onclick = () => save("svg");
addEventListener("keydown", onKey);
addEventListener("hashchange", () => addressedStep() !== at && go(addressedStep()));
go(addressedStep());
