// Replaying a range of a queue's history, or of a stream.

import { post } from "./api.js"
import { complaint, counted, moment, number } from "./format.js"
import { check, field, form, tell } from "./forms.js"
/** @typedef {import("./api.js").Item} Item */

const timeInput = { type: "datetime-local", step: 1 }

/**
 * Describes the range that the node has understood.
 * @param {Item} plan @param {number} since @param {number | undefined} until
 */
function describe({ first_timestamp: first }, since, until) {
  const range = `from ${moment(since, "seconds")} until ${until ? moment(until, "seconds") : "now"}`
  if (first == null) return range + ". The history is empty."
  return range + (first > since ? `. The history starts later than that, at ${moment(first, "seconds")}.` : ".")
}

/**
 * @param {string} source the path of the queue or stream
 * @param {string} [destination] the suggested destination
 */
export function replayForm(source, destination) {
  /**
   * A replay that has failed midway. Sending the same values again resumes it.
   * @type {{key: string, range: string, progress: Item, published: number, lost: number} | null}
   */
  let open = null

  /** @param {Item} values @param {(text: string) => void} say */
  async function submit(values, say) {
    const key = JSON.stringify(values)
    if (open?.key !== key) {
      const since = Date.parse(values.since), until = values.until ? Date.parse(values.until) : undefined
      const progress = await post(source + "/replay", { since, until, destination: values.destination, dry_run: true })
      const range = describe(progress, since, until)
      if (values.dry_run) return `Would replay ${counted(progress.left, "message")} ${range}`
      open = { key, range, progress, published: 0, lost: 0 }
    }
    const replay = open
    while (replay.progress.left > 0) {
      const { id, next_offset, end_offset } = replay.progress
      const options = `--from-offset ${next_offset} --end-offset ${end_offset} --id ${id}`
      if (!element.isConnected) {
        return tell(`The replay stopped because you left its page. Resume it with warren queue replay ${options}`, true)
      }
      replay.progress = await post(source + "/replay", { id, next_offset, end_offset, destination: values.destination })
        .catch(error => {
          throw new Error(`${complaint(error)} (stopped at offset ${next_offset}; press Replay again to resume)`)
        })
      replay.published += replay.progress.messages
      replay.lost += replay.progress.skipped + replay.progress.removed
      const { blocked, left } = replay.progress
      say(blocked ? `Waiting: ${blocked}.` : `${number(replay.published)} replayed, ${number(left)} left …`)
    }
    open = null
    return `Replayed ${counted(replay.published, "message")} to ${values.destination} ${replay.range}`
      + (replay.lost ? ` ${counted(replay.lost, "message was", "messages were")} unreadable or already removed.` : "")
  }

  const element = form("Replay messages", "Replay", [
    field("Since", "since", { ...timeInput, required: true }), field("Until (default: now)", "until", timeInput),
    field("To queue", "destination", { required: true, value: destination }),
    check("Only count the messages", "dry_run"),
  ], submit, { keeps: true })
  return element
}
