// What the address says behind its "#": the page, and what its lists are to show.

/** @param {string} part */
function decoded(part) {
  try { return decodeURIComponent(part) } catch { return part }
}

function halves() {
  const [page, ...query] = location.hash.split("?")
  return { page, query: new URLSearchParams(query.join("?")) }
}

/** The page's name, and the names of what it is about. */
export const route = () => halves().page.replace(/^#\/?/, "").split("/").map(decoded)

/** @param {string} name */
export const parameter = name => halves().query.get(name) ?? ""

/**
 * Notes parameters without a step in the browser's history: Back leads to the page before, and from the next one to
 * this as it was left. Empty ones are taken out.
 * @param {Record<string, string>} values
 */
export function setParameters(values) {
  const { page, query } = halves()
  for (const [name, value] of Object.entries(values)) if (value) query.set(name, value); else query.delete(name)
  const text = query.toString()
  history.replaceState(null, "", (page || "#/") + (text && "?" + text))
}
