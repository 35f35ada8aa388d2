// The page of `warren local ui`: the live view of the load's queue, with controls for faults.
import { byID, h, morph } from "./dom.js"
import { account, faultList } from "./local-account.js"
import { clusterButtons, nodeButtons, toggleConnection } from "./local-controls.js"
import { showGuide } from "./local-guide.js"
import { watch } from "./local-server.js"
import { failoverTimelines } from "./raft-timeline.js"
import { raftView } from "./raft-view.js"

/** @type {import("./local-server.js").State} */
let latest
/** @type {Map<string, HTMLElement>} */
const nodeControls = new Map()

const timelines = failoverTimelines()
const view = raftView({
  nodeControls(name) {
    const element = h("div", { class: "node-buttons" })
    nodeControls.set(name, element)
    return element
  },
  onConnection: (a, b) => toggleConnection(latest, a, b),
})

/** Links to the console of a node that can serve it. */
function consoleLink() {
  const node = Object.keys(latest.consoles).sort().find(name => latest.processes[name] === "running")
  return h("a", node ? { href: latest.consoles[node], target: "_blank" } : { class: "faint" }, "Console")
}

byID("picture").append(view.element)
byID("timelines").append(timelines.element)
showGuide(byID("guide"))
watch(state => {
  document.body.classList.toggle("lost", !state)
  morph(byID("lost"), !state && [
    h("b", null, "This page is out of date. "), "It continues when ", h("code", null, "warren local ui"), " answers."])
  if (!state) return
  latest = state
  const { raft, processes, connections, clients, faults, microseconds } = state
  view.update(raft, { processes, connections, clients, marks: faults, microseconds })
  timelines.update(state.failovers)
  for (const [name, element] of nodeControls) morph(element, nodeButtons(state, name))
  morph(byID("controls"), [clusterButtons(state), consoleLink()])
  morph(byID("account"), account(state))
  morph(byID("faults"), faultList(state))
  document.querySelector("main")?.removeAttribute("aria-busy")
})
