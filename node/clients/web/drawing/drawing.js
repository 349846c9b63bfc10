// A canvas for drawing with the pointer or the arrow keys. A point is two 16-bit fractions of the width and height, so
// canvases of any size show the same picture.

/** @typedef {[x: number, y: number]} Point */

const SCALE = 0xffff;
const KEY_STEP = SCALE / 40;
// Points are sent together: one frame for every movement would be hundreds a second.
const SEND_EVERY_MS = 80;
/** Far more than a pointer reports between two frames. */
const POINTS_MAX = 1000;
const LINE_WIDTH = 3;

/** @type {Record<string, Point>} */
const STEPS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/** @param {Point[]} points */
export function encodePoints(points) {
  const view = new DataView(new ArrayBuffer(points.length * 4));
  points.forEach(([x, y], index) => {
    view.setUint16(index * 4, x);
    view.setUint16(index * 4 + 2, y);
  });
  return new Uint8Array(view.buffer);
}

/** @param {Uint8Array} bytes @returns {Point[]} */
export function decodePoints(bytes) {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const count = Math.min(Math.floor(bytes.byteLength / 4), POINTS_MAX);
  return Array.from({ length: count }, (_, index) => [view.getUint16(index * 4), view.getUint16(index * 4 + 2)]);
}

/** @param {HTMLCanvasElement} canvas @param {Point[]} points */
export function drawStroke(canvas, points) {
  const context = canvas.getContext("2d");
  if (!context) return;
  // The text colour of the surface, which follows the theme.
  context.strokeStyle = getComputedStyle(canvas).color;
  context.lineWidth = LINE_WIDTH;
  context.lineCap = "round";
  context.beginPath();
  for (const [x, y] of points) context.lineTo((x / SCALE) * canvas.width, (y / SCALE) * canvas.height);
  context.stroke();
}

/** @param {number} value */
const within = (value) => Math.max(0, Math.min(SCALE, Math.round(value)));

/**
 * Draws the user's strokes, and passes them to `send` in batches.
 * @param {HTMLCanvasElement} canvas
 * @param {(points: Point[]) => unknown} send
 */
export function drawable(canvas, send) {
  /** @type {Point[]} */
  let points = [];
  /** @type {Point} */
  let pen = [SCALE / 2, SCALE / 2];
  let timer = 0;

  function flush() {
    timer = 0;
    if (points.length > 1) send(points);
    // The next piece begins where this one ends.
    points = points.slice(-1);
  }

  /** @param {Point} place */
  function lineTo(place) {
    drawStroke(canvas, [points.at(-1) ?? place, place]);
    points.push(place);
    pen = place;
    timer ||= setTimeout(flush, SEND_EVERY_MS);
  }

  /** @param {Point} place */
  function begin(place) {
    points = [place];
  }

  /** @param {PointerEvent} event @returns {Point} */
  const placeOf = ({ offsetX, offsetY }) => [
    within((offsetX / canvas.clientWidth) * SCALE),
    within((offsetY / canvas.clientHeight) * SCALE),
  ];

  canvas.addEventListener("pointerdown", (event) => {
    canvas.setPointerCapture(event.pointerId);
    begin(placeOf(event));
  });
  canvas.addEventListener(
    "pointermove",
    (event) => canvas.hasPointerCapture(event.pointerId) && lineTo(placeOf(event)),
  );
  canvas.addEventListener("pointerup", () => {
    clearTimeout(timer);
    flush();
    points = [];
  });
  canvas.addEventListener("keydown", (event) => {
    const step = STEPS[event.key];
    if (!step) return;
    event.preventDefault();
    if (points.length === 0) begin(pen);
    lineTo([within(pen[0] + step[0] * KEY_STEP), within(pen[1] + step[1] * KEY_STEP)]);
  });
}
