// route.js - the place in the console, which the fragment of the address holds: #view?name=value.

/** @typedef {Record<string, string | undefined>} Params */
/** @typedef {{view: string, params: Params}} Route */

/** @returns {Route} */
export function currentRoute() {
  const [view, ...query] = location.hash.slice(1).split("?");
  return { view, params: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

/**
 * Returns the address of a view. Empty parameters are left out.
 * @param {string} view @param {Params} params
 */
export function address(view, params = {}) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value) query.set(name, value);
  }
  const readable = String(query).replace(/%2F|%3A/g, decodeURIComponent);
  return readable ? `#${view}?${readable}` : `#${view}`;
}

/**
 * Opens an address, even if it is the present one.
 * @param {string} href
 */
export function go(href) {
  if (href === location.hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = href;
}
