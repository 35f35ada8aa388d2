package enum FailoverProgress: Sendable {
    /// What the probe is doing now. The next step replaces it.
    case step(String)
    /// Text to keep: a trial's row, or a warning.
    case line(String)
    /// A trial's row in the demo's shorter table.
    case briefRow(String)
}
