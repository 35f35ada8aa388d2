import Bench
import Glibc
import Primitives

/// A trial's fault, from preparation to healing. The probe sends signals itself. Other faults use a command that is
/// started in advance, so that the time of the fault is known to a fraction of a millisecond.
final class LeaderFault: @unchecked Sendable {
    private let fault: FaultKind
    private let node: Int
    private let process: Int32
    private let command: [String]
    private var armedCommand: ArmedCommand?
    /// Whether the process was sent a signal that makes it exit.
    private(set) var isEnding = false

    private static let stopTimeout = 30.0

    /// - Parameters:
    ///   - node: the leader's number, from 1.
    ///   - command: injects faults other than signals. The fault's name and the node's number are appended.
    init(_ fault: FaultKind, node: Int, process: Int32, command: [String]) {
        self.fault = fault
        self.node = node
        self.process = process
        self.command = command
    }

    private var signal: Int32? {
        switch fault {
        case .kill: SIGKILL
        case .pause: SIGSTOP
        case .stop: SIGTERM
        default: nil
        }
    }

    /// Does the slow preparation in advance.
    ///
    /// - Throws: `commandFailed`, `faultFailed`.
    func arm() async throws {
        guard signal == nil else { return }
        armedCommand = try await ArmedCommand.arm(command + [fault.trialName, String(node)])
    }

    /// Injects the fault, which takes microseconds.
    ///
    /// - Throws: `faultFailed`.
    func inject() throws(BenchError) {
        guard let signal else {
            try armedCommand?.inject()
            return
        }
        guard kill(process, signal) == 0 else {
            throw .faultFailed("cannot send signal \(signal) to process \(process): \(errorText(errno))")
        }
        isEnding = fault != .pause
    }

    /// Waits until the fault is in effect: the command has injected it, or the stopping process has exited.
    ///
    /// - Throws: `faultFailed`.
    func settle() async throws {
        try await armedCommand?.confirm()
        if fault == .stop { try await awaitExit() }
    }

    private func awaitExit() async throws {
        if try await poll(seconds: Self.stopTimeout, until: { !isRunning }) { return }
        throw BenchError.faultFailed("process \(process) has not stopped after \(Self.stopTimeout.fixed(0)) s")
    }

    /// Whether the process exists and is not a zombie.
    private var isRunning: Bool {
        guard kill(process, 0) == 0 else { return false }
        guard let state = ReportFile.read("/proc/\(process)/stat"), let name = state.lastIndex(of: ")") else {
            return true
        }
        return !state[name...].dropFirst(2).hasPrefix("Z")
    }

    /// Undoes the fault where possible; safe to call if it was never injected. Waits for a terminating node to exit, so
    /// that the caller can restart it.
    ///
    /// - Throws: `faultFailed`.
    func heal() async throws {
        if fault == .pause { _ = kill(process, SIGCONT) }
        if isEnding { try await awaitExit() }
        try await armedCommand?.end()
    }
}
