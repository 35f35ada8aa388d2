// Numbers, times and refusals in words.

/** @typedef {number | null | undefined} Figure */
/** @typedef {"minutes" | "seconds" | "milliseconds"} Precision */

/** @param {Figure} value */
export const number = value => value == null ? "–" : Math.round(value).toLocaleString("en")

/**
 * The remark for the counts of a queue, or the totals, that no leader vouches for.
 * @param {{counts_stale?: boolean, messages?: Figure}} counts
 */
export const lastKnown = counts => Boolean(counts.counts_stale) && (counts.messages == null ? "unknown" : "last known")

/** @param {Figure} value */
export const rate = value => value == null ? "–" : (value && value < 10 ? value.toFixed(1) : number(value)) + "/s"

/**
 * "1 queue", "2 queues".
 * @param {number} count @param {string} noun
 */
export const counted = (count, noun, plural = noun + "s") => `${number(count)} ${count === 1 ? noun : plural}`

/** @param {Figure} value */
export function bytes(value) {
  if (value == null) return "–"
  const units = ["B", "KiB", "MiB", "GiB", "TiB"]
  let unit = 0
  while (value >= 1024 && unit < units.length - 1) { value /= 1024; unit++ }
  return (unit && value < 10 ? value.toFixed(1) : Math.round(value)) + " " + units[unit]
}

/** @param {Figure} milliseconds */
export function duration(milliseconds) {
  if (milliseconds == null) return "–"
  if (milliseconds < 1) return "< 1 ms"
  if (milliseconds < 1000) return milliseconds.toFixed(milliseconds < 10 ? 1 : 0) + " ms"
  const seconds = milliseconds / 1000
  if (seconds < 120) return seconds.toFixed(seconds < 10 ? 1 : 0) + " s"
  if (seconds < 7200) return Math.round(seconds / 60) + " min"
  return seconds < 172800 ? Math.round(seconds / 3600) + " h" : Math.round(seconds / 86400) + " days"
}

/**
 * A time of day where the reader is, as "14:02".
 * @param {number} milliseconds since 1970
 * @param {Precision} precision
 */
export function clock(milliseconds, precision = "minutes") {
  const date = new Date(milliseconds)
  const time = date.toTimeString().slice(0, precision === "minutes" ? 5 : 8)
  return precision === "milliseconds" ? `${time}.${String(date.getMilliseconds()).padStart(3, "0")}` : time
}

/**
 * The same, with the date when that is not today.
 * @param {number} milliseconds @param {Precision} [precision]
 */
export function moment(milliseconds, precision) {
  const date = new Date(milliseconds)
  if (date.toDateString() === new Date().toDateString()) return clock(milliseconds, precision)
  return `${date.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${clock(milliseconds, precision)}`
}

/** @param {unknown} value */
export const yesOrNo = value => value ? "yes" : "no"

/**
 * What went wrong. The API refuses in RabbitMQ's words, which are Erlang's at times.
 * @param {unknown} error
 */
export function complaint(error) {
  const text = (error instanceof Error ? error.message : String(error)).trim()
  if (text === "vhost_or_user_not_found") return "The user or virtual host does not exist."
  if (text.endsWith("are not recognised policy settings")) {
    const settings = [...text.matchAll(/[[,]\{<<"(.*?)">>,/g)].map(match => match[1])
    return `Unknown setting for this kind of policy: ${settings.join(", ")}.`
  }
  return text.replace(/<<(".*?")>>/g, "$1")
}
