import Glibc

package struct SocketFailure: Error, Hashable, Sendable, CustomStringConvertible {
    package var operation: String
    package var errno: Int32

    package var description: String { "\(operation): \(String(cString: strerror(errno)))" }
}

/// Thin wrappers around the system calls for non-blocking TCP. The heartbeat thread polls its sockets without NIO.
enum SystemSocket {
    enum ReadResult {
        case bytes(Int)
        case wouldBlock
        /// The peer has closed the connection (FIN).
        case end
        case failed(SocketFailure)
    }

    /// `TCP_USER_TIMEOUT` in milliseconds. A firewall may drop the packets of a connection that it has forgotten while
    /// it lets new ones through, and by default the kernel retransmits for 15 minutes (tcp(7), `tcp_retries2`).
    static let answerTimeout: Int32 = 10_000

    /// Listens on the given IP address or `localhost`. For any other host name, listens on all interfaces.
    static func listen(for address: PeerAddress) throws(SocketFailure) -> CInt {
        if address.bindsOnlyThisHost { return try listen(on: address) }
        do throws(SocketFailure) {
            return try listen(on: PeerAddress(host: "::", port: address.port))
        } catch {
            // Fall back to IPv4 if the machine has no IPv6.
            guard [EAFNOSUPPORT, EADDRNOTAVAIL].contains(error.errno) else { throw error }
            return try listen(on: PeerAddress(host: "0.0.0.0", port: address.port))
        }
    }

    private static func listen(on endpoint: PeerAddress) throws(SocketFailure) -> CInt {
        guard let address = SocketAddressBytes(resolving: endpoint) else {
            throw SocketFailure(operation: "resolve \(endpoint)", errno: EADDRNOTAVAIL)
        }
        let descriptor = try make(address.family)
        set(descriptor, SOL_SOCKET, SO_REUSEADDR)
        // Make the IPv6 wildcard accept IPv4 connections too, whatever the system's default.
        if endpoint.isWildcard && address.family == AF_INET6 {
            set(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, to: 0)
        }
        var result = address.withSockaddr { Glibc.bind(descriptor, $0, $1) }
        if result == 0 { result = Glibc.listen(descriptor, 1_024) }
        guard result == 0 else {
            let failure = SocketFailure(operation: "listen on \(endpoint)", errno: errno)
            close(descriptor)
            throw failure
        }
        return descriptor
    }

    /// Starts a non-blocking connect, which is complete when the socket becomes writable.
    static func connect(to address: SocketAddressBytes, from local: SocketAddressBytes?) throws(SocketFailure) -> CInt {
        let descriptor = try make(address.family)
        prepare(descriptor)
        if let local, local.family == address.family {
            guard local.withSockaddr({ Glibc.bind(descriptor, $0, $1) }) == 0 else {
                let failure = SocketFailure(operation: "bind", errno: errno)
                close(descriptor)
                throw failure
            }
        }
        if address.withSockaddr({ Glibc.connect(descriptor, $0, $1) }) != 0 && errno != EINPROGRESS {
            let failure = SocketFailure(operation: "connect", errno: errno)
            close(descriptor)
            throw failure
        }
        return descriptor
    }

    /// Returns the error of a finished non-blocking connect, or nil if it succeeded.
    static func connectFailure(_ descriptor: CInt) -> SocketFailure? {
        var value: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        guard getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &value, &length) == 0 else {
            return SocketFailure(operation: "getsockopt", errno: errno)
        }
        return value == 0 ? nil : SocketFailure(operation: "connect", errno: value)
    }

    /// Accepts the next connection; nil if none is pending.
    static func accept(_ listener: CInt) throws(SocketFailure) -> CInt? {
        while true {
            let descriptor = Glibc.accept(listener, nil, nil)
            if descriptor >= 0 {
                makeNonBlocking(descriptor)
                prepare(descriptor)
                return descriptor
            }
            switch errno {
            case EINTR, ECONNABORTED: continue
            case EAGAIN: return nil
            default: throw SocketFailure(operation: "accept", errno: errno)
            }
        }
    }

    static func read(_ descriptor: CInt, into buffer: UnsafeMutableRawBufferPointer) -> ReadResult {
        while true {
            let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            if count > 0 { return .bytes(count) }
            if count == 0 { return .end }
            if errno == EINTR { continue }
            if errno == EAGAIN { return .wouldBlock }
            return .failed(SocketFailure(operation: "read", errno: errno))
        }
    }

    /// Writes all of `bytes`, or fewer when the socket's buffer is full.
    static func write(_ descriptor: CInt, _ bytes: UnsafeRawBufferPointer) throws(SocketFailure) -> Int {
        while true {
            let count = send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
            if count >= 0 { return count }
            if errno == EINTR { continue }
            if errno == EAGAIN { return 0 }
            throw SocketFailure(operation: "write", errno: errno)
        }
    }

    /// Whether the error means that the peer reset the connection, as opposed to a local cause such as a timeout.
    static func isReset(_ error: CInt) -> Bool { error == ECONNRESET || error == EPIPE }

    static func close(_ descriptor: CInt) { _ = Glibc.close(descriptor) }

    static func makeNonBlocking(_ descriptor: CInt) {
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    }

    private static func prepare(_ descriptor: CInt) {
        set(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY)
        set(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, to: answerTimeout)
    }

    private static func make(_ family: Int32) throws(SocketFailure) -> CInt {
        let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        let descriptor = socket(family, type, 0)
        guard descriptor >= 0 else { throw SocketFailure(operation: "socket", errno: errno) }
        return descriptor
    }

    static func set(_ descriptor: CInt, _ level: Int32, _ option: Int32, to value: Int32 = 1) {
        var value = value
        setsockopt(descriptor, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}
