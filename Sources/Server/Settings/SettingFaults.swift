/// The configuration errors that do not prevent a start, but that the health checks report. Each is one line.
package struct SettingFaults: Hashable, Sendable {
    /// Listeners that are configured and stay closed.
    package internal(set) var closedListeners: [String] = []
    /// Ignored settings that restrict access in RabbitMQ, and unknown settings that may be intended to.
    package internal(set) var ignored: [String] = []
}
