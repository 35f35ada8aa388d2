import Glibc

/// TCP sockets on the addresses 127.0.0.N.
package enum LoopbackSocket {
    static func make(blocks: Bool) -> Int32 {
        let kind = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | (blocks ? 0 : SOCK_NONBLOCK.rawValue)
        return socket(AF_INET, Int32(kind), 0)
    }

    private static func call(
        _ function: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32, _ file: Int32, host: Int, port: Int
    ) -> Bool {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(truncatingIfNeeded: port).bigEndian
        address.sin_addr.s_addr = (UInt32(127) << 24 | UInt32(host & 0xff)).bigEndian
        return withUnsafeBytes(of: &address) {
            function(file, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count)) == 0
        }
    }

    static func bind(_ file: Int32, host: Int, port: Int) -> Bool { call(Glibc.bind, file, host: host, port: port) }

    /// A non-blocking socket reports a refused connection only at its first use.
    static func connect(_ file: Int32, host: Int, port: Int) -> Bool {
        call(Glibc.connect, file, host: host, port: port) || errno == EINPROGRESS
    }

    /// Returns nil and sets `errno` if the port cannot be used.
    static func listen(host: Int, port: Int) -> Int32? {
        let file = make(blocks: false)
        set(SO_REUSEADDR, Int32(1), of: file)
        guard bind(file, host: host, port: port), Glibc.listen(file, SOMAXCONN) == 0 else {
            let code = errno
            close(file)
            errno = code
            return nil
        }
        return file
    }

    /// Tests the port by connecting. Unlike `isTaken`, this cannot make a starting process fail to bind.
    package static func accepts(host: Int, port: Int) -> Bool {
        let file = make(blocks: true)
        defer { close(file) }
        return connect(file, host: host, port: port)
    }

    package static func isTaken(host: Int, port: Int) -> Bool {
        guard let file = listen(host: host, port: port) else { return errno == EADDRINUSE }
        close(file)
        return false
    }

    /// Returns a socket that does not block, and the last byte of its peer's address.
    static func accept(from listener: Int32) -> (file: Int32, host: Int)? {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let file = withUnsafeMutableBytes(of: &address) {
            Glibc.accept(listener, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length)
        }
        guard file >= 0 else { return nil }
        _ = fcntl(file, F_SETFL, O_NONBLOCK)
        return (file, Int(UInt32(bigEndian: address.sin_addr.s_addr) & 0xff))
    }

    static func port(
        of file: Int32,
        _ getAddress: (Int32, UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<socklen_t>?) -> Int32 = getsockname
    ) -> Int {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        _ = withUnsafeMutableBytes(of: &address) {
            getAddress(file, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), &length)
        }
        return Int(UInt16(bigEndian: address.sin_port))
    }

    static func set<Value: BitwiseCopyable>(_ option: Int32, _ value: Value, of file: Int32, level: Int32 = SOL_SOCKET)
    {
        _ = withUnsafeBytes(of: value) { setsockopt(file, level, option, $0.baseAddress, socklen_t($0.count)) }
    }
}
