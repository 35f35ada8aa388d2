import Glibc
import NIOCore

/// A resolved socket address in the form that the system calls take.
struct SocketAddressBytes: Sendable {
    private var storage: sockaddr_storage
    let length: socklen_t

    /// Resolves `address`, which blocks for a host name that is not numeric; nil when that fails.
    init?(resolving address: PeerAddress, numericOnly: Bool = false) {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = AI_NUMERICSERV | (numericOnly ? AI_NUMERICHOST : 0)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address.host, String(address.port), &hints, &list) == 0, let first = list else { return nil }
        defer { freeaddrinfo(first) }
        self.init(first.pointee)
    }

    private init?(_ info: addrinfo) {
        guard let source = info.ai_addr, Int(info.ai_addrlen) <= MemoryLayout<sockaddr_storage>.size else { return nil }
        length = info.ai_addrlen
        storage = sockaddr_storage()
        let count = Int(length)
        withUnsafeMutableBytes(of: &storage) {
            $0.copyMemory(from: UnsafeRawBufferPointer(start: source, count: count))
        }
    }

    /// The source address for outgoing connections of a node that listens at `listen`, so that one firewall rule
    /// separates two nodes. Returns nil for a host name or a wildcard, which leaves the choice to the kernel.
    init?(sourceOf listen: PeerAddress) {
        guard listen.isNumeric, !listen.isWildcard,
            let listenAddress = SocketAddressBytes(resolving: listen, numericOnly: true)
        else { return nil }
        self = listenAddress.withPort(0)
    }

    var family: Int32 { Int32(storage.ss_family) }

    /// The same host with another port; 0 lets the system choose.
    func withPort(_ port: UInt16) -> SocketAddressBytes {
        var copy = self
        // The port follows the family in both sockaddr_in and sockaddr_in6.
        withUnsafeMutableBytes(of: &copy.storage) {
            $0.storeBytes(of: port.bigEndian, toByteOffset: 2, as: UInt16.self)
        }
        return copy
    }

    var port: UInt16 {
        withUnsafeBytes(of: storage) { UInt16(bigEndian: $0.load(fromByteOffset: 2, as: UInt16.self)) }
    }

    init?(boundTo descriptor: CInt) { self.init(of: descriptor, getsockname) }

    init?(connectedTo descriptor: CInt) { self.init(of: descriptor, getpeername) }

    private typealias AddressGetter = (CInt, UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> CInt

    private init?(of descriptor: CInt, _ getAddress: AddressGetter) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let result = withUnsafeMutablePointer(to: &storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getAddress(descriptor, $0, &length) }
        }
        guard result == 0 else { return nil }
        self.storage = storage
        self.length = length
    }

    func withSockaddr<R>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> R) -> R {
        withUnsafePointer(to: storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, length) }
        }
    }

    /// The IP address as text. An IPv4-mapped IPv6 address is returned as plain IPv4.
    var host: String? {
        var text = [CChar](repeating: 0, count: 128)
        let result = withSockaddr { getnameinfo($0, $1, &text, 128, nil, 0, NI_NUMERICHOST) }
        guard result == 0 else { return nil }
        let host = String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return host.hasPrefix("::ffff:") && host.contains(".") ? String(host.dropFirst(7)) : host
    }

    var socketAddress: SocketAddress? {
        withUnsafeBytes(of: storage) { bytes in
            switch family {
            case AF_INET: SocketAddress(bytes.load(as: sockaddr_in.self))
            case AF_INET6: SocketAddress(bytes.load(as: sockaddr_in6.self))
            default: nil
            }
        }
    }

    /// Resolves a host name to its IP addresses, in order of preference. Blocks until the resolver answers.
    static func lookUp(_ name: String) -> (addresses: [String], failure: String?) {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let result = getaddrinfo(name, nil, &hints, &list)
        guard result == 0, let first = list else { return ([], String(cString: gai_strerror(result))) }
        defer { freeaddrinfo(first) }
        var addresses: [String] = []
        for entry in sequence(first: first, next: { $0.pointee.ai_next }) {
            if let host = SocketAddressBytes(entry.pointee)?.host { addresses.append(host) }
        }
        return (addresses, addresses.isEmpty ? "it has no address" : nil)
    }
}
