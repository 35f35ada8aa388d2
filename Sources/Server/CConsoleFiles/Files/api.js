// The management API with the user's password or token, which stays in this tab.

/**
 * An object of the API's JSON.
 * @typedef {Record<string, any>} Item
 */

let authorization = sessionStorage.getItem("authorization")
/** Milliseconds that the node's clock is ahead of the browser's. */
let clockError = 0

export class Refusal extends Error {
  /** @param {number} status 0 when no answer came @param {string} reason @param {Item} [answer] */
  constructor(status, reason, answer) {
    super(reason)
    this.status = status
    this.answer = answer
  }
}

/**
 * The status with which the API refused; undefined for other errors.
 * @param {unknown} error
 */
export const statusOf = error => error instanceof Refusal ? error.status : undefined

/** The header that says who asks; null before the login. */
export const credentials = () => authorization

/** Milliseconds since 1970, by the node's clock. */
export const now = () => Date.now() + clockError

/**
 * UTF-8 with a character for each byte, as headers take it.
 * @param {string} text
 */
const octets = text => String.fromCharCode(...new TextEncoder().encode(text))

/** @param {string} name @param {string} password */
export const basic = (name, password) => "Basic " + btoa(octets(name + ":" + password))

export function logOut() {
  authorization = null
  for (const key of ["authorization", "renewal", "since"]) sessionStorage.removeItem(key)
}

/** @type {Promise<void> | null} */
let renewing = null

/** @param {Item} tokens what the node got from the identity provider */
export function keep({ access_token, renewal }) {
  sessionStorage.setItem("authorization", authorization = "Bearer " + access_token)
  sessionStorage.setItem("renewal", JSON.stringify(renewal))
}

/**
 * Requests share one renewal, because a refresh token may work only once.
 * @param {Item} grant
 */
const renew = grant => renewing ??= post("warren/login/token", grant).then(
  tokens => { if (authorization) keep(tokens) },
  error => { if (error.status && error.status < 500) logOut(); else throw error },
).finally(() => renewing = null)

/**
 * Keeps credentials once they have proved good, and throws when they have not.
 * @param {string} offered
 * @param {(answer: any) => boolean} [isGood] judges what the API has at the `proof`
 */
export async function logIn(offered, proof = "whoami", isGood = () => true) {
  const answer = JSON.parse(await request("GET", proof, { headers: { authorization: offered } }))
  if (!isGood(answer)) throw new Refusal(401, "Login failed")
  sessionStorage.setItem("authorization", authorization = offered)
}

/**
 * The text of an answer.
 * @param {string} method @param {string} path
 * @param {{body?: BodyInit, headers?: Record<string, string>, seconds?: number}} options
 * @returns {Promise<string>}
 */
export async function request(method, path, { body, headers, seconds = 15 } = {}, mayRenew = true) {
  const sent = authorization, deadline = new AbortController()
  const timer = setTimeout(() => deadline.abort(), seconds * 1000)
  let answer, text
  try {
    answer = await fetch("api/" + path, {
      method, body, credentials: "omit", cache: "no-store", signal: deadline.signal,
      headers: { authorization: authorization ?? "", ...body && { "content-type": "application/json" }, ...headers },
    })
    text = await answer.text()
  } catch {
    throw new Refusal(0, "This node is not responding.")
  } finally {
    clearTimeout(timer)
  }
  // The header has whole seconds, and is of when the answer began.
  const difference = Date.parse(answer.headers.get("date") ?? "") - Date.now()
  clockError = Math.abs(difference) > 5000 ? difference : 0
  if (answer.ok) return text
  let value
  try { value = JSON.parse(text) } catch { /* no JSON: the status says enough */ }
  // The token has expired, the password has changed, or the user is gone.
  if (answer.status === 401 && value?.reason?.startsWith("Login failed") && !headers?.authorization) {
    const grant = mayRenew && JSON.parse(sessionStorage.getItem("renewal") ?? "null")
    if (grant && sent === authorization) await renew(grant)
    if (grant && authorization) return request(method, path, { body, headers, seconds }, false)
    logOut()
  }
  throw new Refusal(answer.status, value?.reason ?? (answer.statusText || `status ${answer.status}`), value)
}

/** @param {string} method @param {string} path @param {object} [body] @returns {Promise<any>} */
const ask = async (method, path, body) =>
  JSON.parse(await request(method, path, { body: body && JSON.stringify(body) }) || "null")

/** @param {string} path */
export const get = path => ask("GET", path)
/** @param {string} path @param {object} body */
export const put = (path, body) => ask("PUT", path, body)
/** @param {string} path @param {object} body */
export const post = (path, body = {}) => ask("POST", path, body)
/** @param {string} path @param {string} [reason] what a client is told whose connection it is */
export const remove = (path, reason) =>
  request("DELETE", path, { headers: reason ? { "x-reason": octets(reason) } : {} })

/**
 * What is at a path of the API; null where there is nothing.
 * @param {string} path
 */
export const find = path => get(path).catch(error => {
  if (error.status === 404) return null
  throw error
})

/**
 * Names as parts of a path.
 * @param {string[]} parts
 */
export const path = (...parts) => parts.map(encodeURIComponent).join("/")

/**
 * The names of what a list of the API has.
 * @param {string} path @returns {Promise<string[]>}
 */
export const names = async path => (await get(path + "?columns=name")).map((/** @type {Item} */ one) => one.name)
