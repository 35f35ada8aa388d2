/// The mistakes in a configuration that a node starts with, and that its health checks report. Each is one line.
package struct SettingFaults: Hashable, Sendable {
    /// Listeners that are configured and stay closed.
    package internal(set) var closedListeners: [String] = []
    /// Misspelt settings that restrict access.
    package internal(set) var misspelt: [String] = []
    /// Settings without effect that restrict access in RabbitMQ, or that are unknown and may be meant to.
    package internal(set) var ignored: [String] = []
}
