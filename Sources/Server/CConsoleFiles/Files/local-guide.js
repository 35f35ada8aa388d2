// The panel that leads through a scenario, one step at a time.
import { h, morph } from "./dom.js"
import { complaint } from "./format.js"
import { operate } from "./local-controls.js"
import { SCENARIOS, prepare } from "./local-scenarios.js"
import { act, nextState } from "./local-server.js"

/** @typedef {import("./local-scenarios.js").Scenario} Scenario */
/** @typedef {import("./local-scenarios.js").Run} Run */

const CHECK_TIMEOUT_SECONDS = 30

/** One pass through a scenario. It is the `Run` of its steps. */
class Attempt {
  /** @param {Scenario} scenario @param {() => void} onChange */
  constructor(scenario, onChange) {
    this.scenario = scenario
    this.onChange = onChange
    this.steps = scenario.steps().map(step => ({ ...step, findings: /** @type {string[]} */ ([]) }))
    /** The current step, or -1 during the preparation. */
    this.position = -1
    /** @type {"ready" | "working" | "failed" | "passed"} */
    this.status = "ready"
    /** What the step is waiting for, or why it has failed. */
    this.remark = ""
    this.isAbandoned = false
    /** The confirmed messages that were in the queue at the last look, and before the first fault. */
    this.pending = 0
    /** @type {number | null} */
    this.atRisk = null
  }

  async advance() {
    this.report("working", this.position < 0 ? "Healing the cluster and starting the load…" : "Working…")
    try {
      await (this.position < 0 ? prepare(this, this.scenario) : this.steps[this.position].perform(this))
      this.report(++this.position < this.steps.length ? "ready" : "passed", "")
    } catch (error) {
      this.report("failed", complaint(error))
    }
  }

  /** @param {Attempt["status"]} status @param {string} remark */
  report(status, remark) {
    this.status = status
    this.remark = remark
    this.onChange()
  }

  /** @type {Run["act"]} */
  async act(action) {
    if (this.isAbandoned) throw new Error("The scenario was abandoned.")
    if (this.position >= 0) this.atRisk ??= this.pending
    await act(action)
  }

  /**
   * @template T
   * @param {string} what @param {(state: import("./local-server.js").State) => T | false | undefined} test
   */
  async until(what, test) {
    const deadline = performance.now() + CHECK_TIMEOUT_SECONDS * 1000
    while (!this.isAbandoned && performance.now() < deadline) {
      const state = await nextState(), result = test(state)
      this.pending = state.load.pending
      if (result) return result
      this.report("working", `Waiting for ${what}…`)
    }
    throw new Error(`The check gave up after waiting ${CHECK_TIMEOUT_SECONDS} s for ${what}.`)
  }

  /** @type {Run["check"]} */
  async check(what, test) {
    this.steps[this.position].findings.push(await this.until(what, test))
    this.report("working", "Working…")
  }
}

/** @param {HTMLElement} panel */
export function showGuide(panel) {
  /** @type {Attempt | null} */
  let current = null
  /** @type {Set<Scenario>} */
  const passed = new Set()

  /** @param {Scenario | null} scenario */
  function choose(scenario) {
    if (current?.status === "passed") passed.add(current.scenario)
    if (current) current.isAbandoned = true
    current = scenario && new Attempt(scenario, render)
    if (current) current.advance(); else render()
    panel.querySelector("button")?.focus({ preventScroll: true })
  }

  function leave() {
    choose(null)
    operate("Heal all", { action: "heal" })
  }

  const menu = () => [
    h("h2", null, "Guided scenarios"),
    h("p", { class: "faint" }, "Each one heals the cluster, injects real faults step by step, and checks the outcome."),
    SCENARIOS.map(scenario =>
      h("button", { class: "scenario", "aria-label": scenario.title, onclick: () => choose(scenario) },
        h("b", null, scenario.title), passed.has(scenario) && h("small", { class: "good" }, "✓ Passed"),
        h("span", { class: "faint" }, scenario.summary))),
  ]

  /** @param {Attempt} attempt */
  function progress(attempt) {
    const { scenario, steps, position, status, remark } = attempt
    const next = status === "passed" ? { text: "All scenarios", onclick: () => choose(null) }
      : status === "failed" ? { text: "Start again", onclick: () => choose(scenario) }
      : { text: steps[Math.max(position, 0)].title, onclick: status === "ready" && (() => attempt.advance()) }
    return [
      h("h2", null, scenario.title),
      h("ol", { "aria-live": "polite" }, steps.map((step, place) =>
        h("li", { "aria-current": place === position && "step" },
          h("b", null, step.title), place === position && h("p", null, step.text()),
          step.findings.map(text => h("p", { key: text, class: "finding" }, text))))),
      h("p", { key: "remark", role: "status", class: status === "working" && "faint" },
        status === "passed" && [h("b", { class: "good" }, "Passed. "), scenario.conclusion],
        status === "failed" && h("b", { class: "bad" }, "Failed. "), remark),
      h("div", { class: "actions" },
        h("button", { class: "main", "aria-disabled": !next.onclick && "true", onclick: next.onclick }, next.text),
        status !== "passed" && h("button", { onclick: leave }, "Leave and heal")),
    ]
  }

  function render() {
    panel.dataset.status = current?.status ?? "menu"
    morph(panel, current ? progress(current) : menu())
  }

  render()
}
