/// Why a measurement could not run. Violations by the broker are not errors; they appear in the reports.
package enum BenchError: Error, Hashable, Sendable {
    case invalidOption(String)
    case setupFailed(String)
    /// A command given as an option failed; its output is in the text.
    case commandFailed(String)
    case faultFailed(String)
    /// The queue's leader changed before a trial's fault, which would therefore hit a follower.
    case leaderMoved(String)
    case fileFailed(String)
}

/// Refuses an option unless the condition holds.
package func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(BenchError) {
    guard condition else { throw .invalidOption(message()) }
}

extension BenchError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .invalidOption(let why), .setupFailed(let why), .commandFailed(let why),
            .faultFailed(let why), .leaderMoved(let why), .fileFailed(let why):
            why
        }
    }
}
