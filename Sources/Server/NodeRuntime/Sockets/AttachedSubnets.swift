import NIOCore

package enum AttachedSubnets {
    /// Whether an IP address is in the subnet of one of this machine's interfaces. They are listed anew each time,
    /// because a running container can join a network.
    package static func contain(_ address: String) -> Bool {
        // An IPv6 socket shows IPv4 addresses with a prefix.
        let text = address.contains(".") ? String(address.trimmingPrefix("::ffff:")) : address
        let client = bytes(of: try? SocketAddress(ipAddress: text, port: 0))
        return ((try? System.enumerateDevices()) ?? []).contains { device in
            let (own, mask) = (bytes(of: device.address), bytes(of: device.netmask))
            return !client.isEmpty && own.count == client.count && mask.count == client.count
                && client.indices.allSatisfy { (client[$0] ^ own[$0]) & mask[$0] == 0 }
        }
    }

    /// The members `sin_addr` and `sin6_addr`.
    private static func bytes(of address: SocketAddress?) -> [UInt8] {
        switch address {
        case .v4(let address): withUnsafeBytes(of: address.address) { Array($0[4..<8]) }
        case .v6(let address): withUnsafeBytes(of: address.address) { Array($0[8..<24]) }
        default: []
        }
    }
}
