import Glibc

package enum LocalFailure: Error, CustomStringConvertible {
    case failed(String)
    /// A node did not become ready. The end of its log usually says why.
    case notReady(String, log: [String])
    case interrupted(signal: Int32)

    static func system(_ action: String, _ code: Int32 = errno) -> LocalFailure {
        .failed("cannot \(action): \(strerror(code).map { String(cString: $0) } ?? "error \(code)")")
    }

    package var description: String {
        switch self {
        case .failed(let reason), .notReady(let reason, _): reason
        case .interrupted: "interrupted"
        }
    }
}
