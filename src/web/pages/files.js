// The files that a trial has saved: a list, with previews and downloads. Their content is never run or parsed as HTML.

const PREVIEW_CHARS_MAX = 100_000;
const PREVIEW_BYTES_MAX = 20e6;
const FILES_LISTED_MAX = 500;
const IMAGE = /\.(png|jpe?g|gif|webp|bmp)$/i;

function sizeText(bytes) {
  const unit = Math.min(3, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${Number((bytes / 1000 ** unit).toPrecision(3))} ${["B", "kB", "MB", "GB"][unit]}`;
}

async function previewOf(path, blob) {
  if (IMAGE.test(path)) {
    const image = await createImageBitmap(blob).catch(() => null);
    if (!image) return make("p", { className: "note", textContent: `${path} is not an image that this browser can read.` });
    const canvas = make("canvas", { width: image.width, height: image.height, role: "img", ariaLabel: path });
    canvas.getContext("2d").drawImage(image, 0, 0);
    return canvas;
  }
  const text = await blob.slice(0, PREVIEW_CHARS_MAX).text();
  if (text.includes("\0")) return make("p", { className: "note", textContent: `${path} is a binary file.` });
  return make("pre", { textContent: text + (blob.size > PREVIEW_CHARS_MAX ? "\n…" : "") });
}

function fileRow(trialPath, isLast, { path, bytes }, preview) {
  const action = (text, use) => {
    const button = make("button", { type: "button", className: "link", textContent: text, ariaLabel: `${text} ${path}` });
    button.addEventListener("click", () => attempt(button, async () => {
      const answer = await fetch(`/api/v1${trialPath}/weights?${new URLSearchParams({ last: isLast, file: path })}`);
      if (!answer.ok) throw new Error((await answer.json()).detail);
      await use(await answer.blob());
    }));
    return button;
  };
  const cells = [
    path,
    sizeText(bytes),
    bytes <= PREVIEW_BYTES_MAX ? action("Preview", async blob => preview.replaceChildren(await previewOf(path, blob))) : "",
    action("Download", blob => download(path.split("/").at(-1), blob)),
  ];
  return make("tr", {}, ...cells.map(cell => make("td", {}, cell)));
}

// `trialPath` is the trial's path in the API.
// deno-lint-ignore no-unused-vars -- study.js calls it
function filesOf(trialPath) {
  const [list, preview] = [make("div", {}), make("div", { className: "preview" })];
  const when = make("select", { ariaLabel: "files as of" }, new Option("latest", "true"), new Option("at its best epoch", "false"));
  const note = text => make("p", { className: "note", textContent: text });
  const load = async () => {
    preview.replaceChildren();
    try {
      const files = await ask(`${trialPath}/files?last=${when.value}`);
      const rows = files.slice(0, FILES_LISTED_MAX).map(file => fileRow(trialPath, when.value, file, preview));
      list.replaceChildren(files.length ? make("table", {}, ...rows) : note("It has saved no files in wallaby.folder()."));
      if (files.length > rows.length) list.append(note(`And ${files.length - rows.length} more: \`wallaby weights --files\` copies all.`));
    } catch (error) {
      list.replaceChildren(note(error.message));
    }
  };
  when.addEventListener("change", load);
  load();
  return make("div", { id: "files" }, make("p", { className: "controls" }, make("label", {}, make("b", { textContent: "Files " }), when)), list, preview);
}
