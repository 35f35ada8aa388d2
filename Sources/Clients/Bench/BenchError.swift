/// Why a measurement could not be made. It says nothing about the broker's answers: those are in the reports.
package enum BenchError: Error, Hashable, Sendable {
    case invalidOption(String)
    /// Declaring, connecting or the other preparations failed.
    case setupFailed(String)
    /// A command given as an option failed; its output is in the text.
    case commandFailed(String)
    case faultFailed(String)
    /// Another node has taken the lead of a trial's queue: the fault would hit one that does not lead.
    case leaderMoved(String)
    case fileFailed(String)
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
