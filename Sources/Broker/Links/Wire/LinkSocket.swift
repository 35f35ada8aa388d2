/// A byte stream from a link to a broker. All calls and callbacks happen on the node's main event loop, and no call
/// makes a callback before it returns.
package protocol LinkSocket: AnyObject {
    /// Copies bytes to the socket and flushes it.
    func write(_ bytes: UnsafeRawBufferPointer)
    func setReading(_ isOn: Bool)
    /// Closes the socket, or gives up connecting. No callback follows.
    func close()
}

/// Receives the events of a ``LinkSocket``. The socket holds it strongly until it is closed.
package protocol LinkSocketDelegate: AnyObject {
    /// The socket accepts writes from now on.
    func socketConnected()
    /// The bytes may end anywhere, and are valid only during the call.
    func socketReceived(_ bytes: UnsafeRawBufferPointer)
    /// The socket could not connect, or was closed by the other side. No callback follows.
    ///
    /// - Parameter reason: one line for an operator, without credentials.
    func socketFailed(_ reason: String)
}

/// Opens sockets to other brokers. The server implements it with NIO, and the simulator with its virtual network.
package protocol LinkDialer: AnyObject {
    func dial(_ uri: LinkURI, for delegate: any LinkSocketDelegate) -> any LinkSocket
}
