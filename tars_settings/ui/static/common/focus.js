/** Keeps the focus in view, and in place when a panel closes. */

/** The containers of panels. The style sheets decide whether they float above the bottom of the page. */
const DOCKS = ".dock, .rollback-dock";

/** @type {HTMLElement} The control outside the panels that last had the focus. */
let lastControl = null;
addEventListener("focusin", ({ target }) => {
  if (target instanceof HTMLElement && target.id !== "main" && !target.closest(DOCKS)) lastControl = target;
});

/** Run an action that closes panels. If the focus was in one of them, return it to where the user came from. */
export function keepFocus(close) {
  const focused = document.activeElement;
  close();
  if (focused.isConnected) return;
  if (lastControl?.isConnected) lastControl.focus();
  else document.getElementById("main").focus({ preventScroll: true });
}

/** Tell the style sheets how much of the window the panels cover, and scroll the focus out from under them. */
function avoidDocks() {
  const floating = [...document.querySelectorAll(DOCKS)]
    .filter((dock) => dock.clientHeight > 0 && getComputedStyle(dock).position === "fixed");
  const edge = Math.min(innerHeight, ...floating.map((dock) => dock.getBoundingClientRect().top));
  document.documentElement.style.setProperty("--covered-height", `${innerHeight - edge}px`);
  if (!floating.length || document.activeElement !== lastControl) return;
  const { top, bottom } = lastControl.getBoundingClientRect();
  // A control below the window is one that the user has scrolled away from.
  if (bottom > edge && top < innerHeight) lastControl.scrollIntoView({ block: "nearest" });
}

const observer = new ResizeObserver(avoidDocks);

/** Follow the size of the panels. Call it after each render, which may have created their containers. */
export function watchDocks() {
  for (const dock of document.querySelectorAll(DOCKS)) observer.observe(dock);
}
