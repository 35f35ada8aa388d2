// The picture of a Raft group: its nodes in a ring, their connections, and the votes that were just exchanged.

import { s } from "./dom.js"
import { connectionState, hears, refusals } from "./raft-state.js"
/** @typedef {import("./raft-state.js").Item} Item */
/** @typedef {import("./raft-state.js").Group} Group */
/** @typedef {import("./raft-state.js").Member & {x: number, y: number, width: number, height: number}} Box */
/** @typedef {(a: string, b: string) => unknown} OnConnection */

const pictureWidth = 420
/** An election takes milliseconds, so its messages stay in the picture for this long. */
const afterglowMicroseconds = 3e6

/** @type {Record<string, [sign: string, word: string, style: string]>} */
const ballots = {
  pre_vote_requested: ["?", "pre-vote", "asks"], vote_requested: ["?", "vote", "asks"],
  pre_vote_granted: ["✓", "pre-vote", "grants"], vote_granted: ["✓", "vote", "grants"],
  pre_vote_refused: ["✕", "refused", "refuses"], vote_refused: ["✕", "refused", "refuses"],
}

/**
 * Stretches a regular polygon until it fills the picture.
 * @param {Group} group @param {number} pictureHeight @returns {Box[]}
 */
function arrange({ members }, pictureHeight) {
  const count = members.length, [width, height] = count > 4 ? [96, 52] : [116, 62]
  const angles = members.map((_, place) => 2 * Math.PI * (place - (count % 2 ? 0 : 0.5)) / count)
  /** @param {number[]} values @param {number} room @param {number} size */
  function spread(values, room, size) {
    const least = Math.min(...values), span = Math.max(...values) - least
    return values.map(value => span < 0.01 ? room / 2 : 3 + size / 2 + (room - size - 6) * (value - least) / span)
  }
  const xs = spread(angles.map(Math.sin), pictureWidth, width)
  const ys = spread(angles.map(angle => -Math.cos(angle)), pictureHeight, height)
  return members.map((member, place) => ({ ...member, x: xs[place], y: ys[place], width, height }))
}

/**
 * The line between the edges of two boxes. `at` gives the point at a share of its length, moved to the right by `side`.
 * @param {Box} from @param {Box} to
 */
function span(from, to) {
  const dx = to.x - from.x, dy = to.y - from.y, length = Math.hypot(dx, dy)
  const hidden = Math.min(from.width / 2 / Math.abs(dx), from.height / 2 / Math.abs(dy))
  /** @param {number} share */
  function at(share, side = 0) {
    const along = hidden + share * (1 - 2 * hidden)
    return [from.x + along * dx - side * dy / length, from.y + along * dy + side * dx / length]
      .map(value => value.toFixed(1)).join(" ")
  }
  /** @param {number} share */
  const arrow = (share, side = 0) => s("path", {
    class: "raft-arrow", d: "M3 0l-12 -6v12z",
    transform: `translate(${at(share, side)}) rotate(${Math.round(Math.atan2(dy, dx) * 180 / Math.PI)})`,
  })
  return { at, arrow, steepness: Math.abs(dy) / length }
}

/** @param {Group} group @param {Box} a @param {Box} b */
const recentAnswer = ({ events, now }, a, b) => events.filter(one => /_(granted|refused)$/.test(one.event)
  && ballots[one.event] && now - one.microseconds < afterglowMicroseconds
  && [a.name, b.name].every(name => name === one.node || name === one.peer)).pop()

/** @param {string} text */
const pillWidth = text => 12 + 6.4 * text.length

/** @param {string} place @param {string} text */
const pill = (place, text) => s("g", { class: "raft-pill", transform: `translate(${place})` },
  s("rect", { x: -pillWidth(text) / 2, y: -9, width: pillWidth(text), height: 18, rx: 9 }), s("text", { y: 4 }, text))

/** @param {Group} group @param {Box} a @param {Box} b @param {Item | undefined} fault @param {OnConnection} [onUse] */
function connection(group, a, b, fault, onUse) {
  const { members, short } = group
  const state = fault?.cut ? "cut" : connectionState(a, b), names = [a.name, b.name].sort()
  /** @param {Box} leader @param {Box} follower */
  const leads = (leader, follower) => leader.role === "leader" && follower.replica?.leader === leader.name
  const [from, to] = (state === "one-way" ? hears(a, b) : leads(b, a)) ? [b, a] : [a, b]
  const replicates = state === "up" && leads(from, to), isCrowded = members.length > 4
  const delay = fault?.delay_ms ? `+${fault.delay_ms} ms` : ""
  const words = {
    up: "connected", down: "no contact", cut: "cut", unknown: "unknown",
    "one-way": `${from.name} does not hear ${to.name}`,
  }[state]
  const badge = {
    up: (isCrowded && !replicates) || recentAnswer(group, a, b) ? "" : delay, down: isCrowded ? "" : words,
    cut: isCrowded ? "✕" : "✕ cut", unknown: "?", "one-way": isCrowded ? "" : "one way",
  }[state]
  const label = short(`${a.name} and ${b.name}: ${words} ${delay}`.trim())
    + (onUse ? state === "cut" ? ". Reconnect" : ". Cut" : "")
  const { at, arrow } = span(from, to), use = () => onUse?.(names[0], names[1])
  // Connections between opposite nodes all cross in the centre.
  const middle = members.length % 2 || members.length < 4 ? 0.5 : 0.33
  return s("g", {
    key: names.join(" "), "data-connection": names.join(" "), "data-state": state, "aria-label": label,
    class: replicates && "raft-replicates", role: onUse ? "button" : "img",
    ...onUse && {
      tabindex: 0, onclick: use,
      onkeydown(/** @type {KeyboardEvent} */ event) {
        if (event.key !== "Enter" && event.key !== " ") return
        event.preventDefault()
        if (!event.repeat) use()
      },
    },
  },
  s("title", null, label),
  s("polygon", {
    class: "raft-target",
    points: [[0, 1], [1, 1], [1, -1], [0, -1]].map(([end, side]) => at(end, side * (isCrowded ? 7 : 14))).join(" "),
  }),
  s("path", { class: "raft-wire", d: `M${at(0)}L${at(1)}` }),
  (replicates || state === "one-way") && arrow(0.86), badge && pill(at(middle), badge))
}

/**
 * The latest request or answer from one node to another. A request is drawn only if it was answered.
 * @param {Group} group @param {Box} from @param {Box} to
 */
function ballot(group, from, to) {
  const answer = recentAnswer(group, from, to)
  if (!answer) return null
  const isAnswer = answer.node === from.name, isCrowded = group.members.length > 3
  if (isCrowded && !isAnswer) return null
  const kind = isAnswer ? answer.event : answer.event.replace(/[a-z]+$/, "requested")
  const [sign, word, style] = ballots[kind], { at, arrow, steepness } = span(from, to)
  const text = isCrowded ? sign : isAnswer ? `${sign} ${refusals[answer.reason] ?? word}` : word + sign
  const side = isCrowded ? 7 : 13
  return s("g", { key: from.name + " " + to.name, class: "raft-ballot raft-" + style, "data-ballot": kind },
    s("path", { class: "raft-wire", d: `M${at(0.12, side)}L${at(0.86, side)}` }), arrow(0.88, side),
    pill(isCrowded ? at(0.3, side) : at(0.5, side + steepness * (pillWidth(text) / 2 - 6)), text))
}

/** @param {Group} group @param {Box} box */
function node({ leader, short }, { name, role, title, detail, x, y, width, height }) {
  const leads = name === leader?.name, lines = [short(name), (leads ? "★ " : "") + title, detail].filter(Boolean)
  /** @param {string} text @param {number} room */
  const fit = (text, room) => text.length > room ? text.slice(0, room - 6) + "…" + text.slice(-5) : text
  return s("g", { key: name, class: `raft-box raft-${leads ? "leads" : role}`, transform: `translate(${x} ${y})` },
    s("title", null, `${name}: ${title} ${detail}`),
    s("rect", { x: -width / 2, y: -height / 2, width, height, rx: 10 }),
    lines.map((text, line) =>
      s("text", { y: 4.5 + (line - (lines.length - 1) / 2) * height * 0.28 }, fit(text, line ? 15 : 11))))
}

/**
 * Where the controls of a node belong: beside its box, at a share of the picture's width, and above or below it.
 * With more than four nodes, some boxes touch neither edge.
 * @param {Group} group @param {string} name
 */
export function controlPlace(group, name) {
  const box = group.members.length > 2 && group.members.length < 5 && arrange(group, 260).find(one => one.name === name)
  return box && { share: (box.x - box.width / 2) / (pictureWidth - box.width), isBelow: box.y > 130 }
}

/** The room above and below the nodes for the labels of their clients. */
const clientRoom = 20

/**
 * The clients of a node, on the side of its box that faces away from the connections.
 * @param {Box} box @param {Record<string, string | null>} clients the node of each @param {number} pictureHeight
 */
function clientLabel({ name, x, y, height }, clients, pictureHeight) {
  const own = Object.keys(clients).filter(client => clients[client] === name).sort().reverse()
  if (!own.length) return null
  const text = own.join(" + "), half = pillWidth(text) / 2 + 1, side = y > pictureHeight / 2 ? 1 : -1
  return s("g", { key: name, class: "raft-client", "data-clients": own.join(" "), "data-at": name },
    s("title", null, `Connected to ${name}: the load's ${own.join(" and ")}`),
    pill(`${Math.min(Math.max(x, half), pictureWidth - half)} ${y + side * (height / 2 + 10)}`, text))
}

/**
 * @param {Group} group @param {Item[]} faults @param {OnConnection} [onConnection]
 * @param {Record<string, string | null>} [clients] the node to which each client is connected
 */
export function clusterPicture(group, faults, onConnection, clients) {
  const count = group.members.length, height = count < 3 ? 110 : count < 5 ? 260 : 330
  const boxes = arrange(group, height), margin = clients ? clientRoom : 0
  const pairs = boxes.flatMap((a, place) => boxes.slice(place + 1).map(b => [a, b]))
  return s("svg", {
    viewBox: `0 ${-margin} ${pictureWidth} ${height + 2 * margin}`, role: "group",
    "aria-label": "Nodes and connections", class: count > 4 && "raft-crowded",
  },
  s("g", null, pairs.map(([a, b]) => connection(group, a, b,
    faults.find(fault => [a.name, b.name].every(name => name === fault.a || name === fault.b)), onConnection))),
  s("g", null, boxes.map(box => node(group, box))),
  s("g", null, clients && boxes.map(box => clientLabel(box, clients, height))),
  s("g", { "aria-hidden": "true" }, pairs.map(([a, b]) => [ballot(group, a, b), ballot(group, b, a)])))
}
