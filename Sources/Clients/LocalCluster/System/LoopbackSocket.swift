import Glibc
import NIOCore
import NIOPosix

/// TCP sockets on the addresses 127.0.0.N.
package enum LoopbackSocket {
    static func address(host: Int, port: Int) -> SocketAddress {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(truncatingIfNeeded: port).bigEndian
        address.sin_addr.s_addr = (UInt32(127) << 24 | UInt32(host & 0xff)).bigEndian
        return SocketAddress(address)
    }

    private static func make() -> Int32 { socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0) }

    /// Returns nil and sets `errno` if the port cannot be used.
    static func listen(host: Int, port: Int) -> Int32? {
        let file = make()
        set(SO_REUSEADDR, Int32(1), of: file)
        let isBound = address(host: host, port: port).withSockAddr { bind(file, $0, socklen_t($1)) == 0 }
        guard isBound, Glibc.listen(file, SOMAXCONN) == 0 else {
            let code = errno
            close(file)
            errno = code
            return nil
        }
        return file
    }

    /// Tests the port by connecting. Unlike `isTaken`, this cannot make a starting process fail to bind.
    package static func accepts(host: Int, port: Int) -> Bool {
        let file = make()
        defer { close(file) }
        return address(host: host, port: port).withSockAddr { connect(file, $0, socklen_t($1)) == 0 }
    }

    package static func isTaken(host: Int, port: Int) -> Bool {
        guard let file = listen(host: host, port: port) else { return errno == EADDRINUSE }
        close(file)
        return false
    }

    static func set<Value: BitwiseCopyable>(_ option: Int32, _ value: Value, of file: Int32) {
        _ = withUnsafeBytes(of: value) { setsockopt(file, SOL_SOCKET, option, $0.baseAddress, socklen_t($0.count)) }
    }
}

/// A listening socket whose connections an event loop accepts.
struct RelayListener {
    private let channel: EventLoopFuture<any Channel>

    init(_ file: Int32, on loop: any EventLoop, accept: @escaping @Sendable (any Channel) throws -> Void) {
        channel = ServerBootstrap(group: loop).serverChannelOption(.backlog, value: SOMAXCONN)
            .childChannelInitializer { channel in loop.makeCompletedFuture { try accept(channel) } }
            .withBoundSocket(file)
    }

    func close() { channel.whenSuccess { $0.close(promise: nil) } }
}
