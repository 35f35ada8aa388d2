import CResolver
import Glibc
import PeerLink

/// Blocking lookups through the system's resolver library.
enum NameLookup {
    /// An answer with more addresses than this is not used.
    private static let addressLimit = 64

    /// Returns the node addresses that DNS lists under the configured host name.
    static func nodes(_ options: DiscoveryOptions) throws(DiscoveryFailure) -> [PeerAddress] {
        guard options.hostName.hasPrefix("_") else {
            return try hosts(options.hostName).map { PeerAddress(host: $0, port: options.port) }
        }
        let targets = UnsafeMutablePointer<warren_service_target>.allocate(capacity: addressLimit)
        defer { targets.deallocate() }
        let count = Int(warren_look_up_service(options.hostName, targets, Int32(addressLimit)))
        guard count >= 0 else { throw DiscoveryFailure("cannot look up the SRV records of \(options.hostName)") }
        var addresses: Set<PeerAddress> = []
        var failure: DiscoveryFailure?
        for index in 0..<count {
            do throws(DiscoveryFailure) {
                for host in try hosts(String(cString: warren_service_host(targets + index))).prefix(1) {
                    addresses.insert(PeerAddress(host: host, port: targets[index].port))
                }
            } catch {
                failure = error
            }
        }
        if let failure { throw DiscoveryFailure(failure.description, partial: Array(addresses)) }
        return Array(addresses)
    }

    /// Returns a name's IPv4 addresses or, if it has none, its IPv6 addresses. A node with both must count only once.
    private static func hosts(_ name: String) throws(DiscoveryFailure) -> [String] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_DGRAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(name, nil, &hints, &first)
        guard status == 0 else {
            throw DiscoveryFailure("cannot look up \(name): \(String(cString: gai_strerror(status)))")
        }
        defer { freeaddrinfo(first) }
        var hosts: Set<String> = []
        var next = first
        while let entry = next?.pointee {
            next = entry.ai_next
            var text = [CChar](repeating: 0, count: 128)
            guard getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 128, nil, 0, NI_NUMERICHOST) == 0 else {
                continue
            }
            hosts.insert(String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self))
        }
        guard hosts.count <= addressLimit else {
            throw DiscoveryFailure("\(name) has more than \(addressLimit) addresses")
        }
        let ipv4Hosts = hosts.filter { !$0.utf8.contains(UInt8(ascii: ":")) }
        return (ipv4Hosts.isEmpty ? hosts : ipv4Hosts).sorted()
    }
}

struct DiscoveryFailure: Error, CustomStringConvertible {
    let description: String
    /// The addresses that a lookup has found in spite of the failure.
    let partial: [PeerAddress]

    init(_ description: String, partial: [PeerAddress] = []) {
        self.description = description
        self.partial = partial
    }
}
