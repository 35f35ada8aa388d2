/// A connection of any protocol that moves to the next address when it fails. It is used on its event loop.
protocol ProbeClient: AnyObject, Sendable {
    /// Called when a connection that was open has ended.
    var onConnectionLoss: () -> Void { get set }
    /// Called every 20 milliseconds, if it is set before `start`.
    var onTick: (() -> Void)? { get set }
    var isClosed: Bool { get }
    var losses: Int { get }
    var lastError: String? { get }
    var violation: String? { get }
    var repeatedConfirms: UInt64 { get }

    func start()
    /// Ends the current connection and connects to the next address.
    func drop(_ why: String)
    /// Ends the current connection and does not connect again.
    func close()
}
