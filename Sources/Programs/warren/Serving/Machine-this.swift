import Foundation
import Gateway
import Glibc
import Settings

extension Machine {
    static var this: Machine {
        Machine(
            hostName: localHostName(),
            nodeName: ProcessInfo.processInfo.environment["RABBITMQ_NODENAME"].flatMap { $0.isEmpty ? nil : $0 },
            isHere: { host in isOwnAddress(of: host) })
    }

    private static func localHostName() -> String {
        var name = [CChar](repeating: 0, count: 256)
        guard gethostname(&name, name.count - 1) == 0 else { return "" }
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Whether a host name resolves to an address of this machine, which is tested by binding a socket to it.
    private static func isOwnAddress(of host: String) -> Bool {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_DGRAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, &hints, &first) == 0 else { return false }
        defer { freeaddrinfo(first) }
        var next = first
        while let address = next?.pointee {
            next = address.ai_next
            let descriptor = socket(address.ai_family, address.ai_socktype, 0)
            guard descriptor >= 0 else { continue }
            defer { close(descriptor) }
            if bind(descriptor, address.ai_addr, address.ai_addrlen) == 0 { return true }
        }
        return false
    }
}

extension ListenAddress {
    /// The address for a server that binds only one socket. The IPv6 wildcard also accepts IPv4 clients. It is replaced
    /// by 0.0.0.0 if sockets are IPv6-only by default, if IPv6 is unavailable, or if the IPv6 port is in use.
    var forOneSocket: ListenAddress {
        guard host == ListenAddress.everywhere else { return self }
        let descriptor = socket(AF_INET6, Int32(SOCK_STREAM.rawValue), 0)
        defer { if descriptor >= 0 { close(descriptor) } }
        var value: Int32 = 1
        var size = socklen_t(MemoryLayout<Int32>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &value, size)
        var address = sockaddr_in6()
        address.sin6_family = sa_family_t(AF_INET6)
        address.sin6_port = in_port_t(port).bigEndian
        let isFree = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in6>.size)) == 0
            }
        }
        let isOptionRead = getsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &value, &size) == 0
        return isFree && isOptionRead && value == 0 ? self : ListenAddress(host: "0.0.0.0", port: port)
    }
}
