import Foundation

/// The TCP sockets that listen on this machine, as proc_net(5) lists them.
package struct ListeningSockets {
    /// The addresses are in hexadecimal. The name is that of the socket in `/proc/PID/fd`.
    private var sockets: [(address: Substring, port: Int?, name: String)] = []

    package init() { self.init(state: "0A") }

    /// - Parameter state: 0A is LISTEN, and 01 ESTABLISHED.
    private init(state: String) {
        for table in ["tcp", "tcp6"] {
            for line in (Files.bytes("/proc/self/net/\(table)") ?? []).split(separator: UInt8(ascii: "\n")) {
                let fields = line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
                guard fields.count > 9, fields[3] == state else { continue }
                sockets.append((fields[1].dropLast(5), Int(fields[1].suffix(4), radix: 16), "socket:[\(fields[9])]"))
            }
        }
    }

    /// - Parameter host: selects the sockets bound to 127.0.0.`host` or to the wildcard address; nil selects all.
    package func names(onPort port: Int, host: Int? = nil) -> Set<String> {
        let found = sockets.filter { socket in
            guard let host, socket.port == port else { return socket.port == port }
            let address = UInt32(socket.address.suffix(8), radix: 16).map(UInt32.init(bigEndian:))
            return address == 127 << 24 | UInt32(host) || socket.address.allSatisfy { $0 == "0" }
        }
        return Set(found.map(\.name))
    }

    /// The connections of a process and its descendants: for each local port, the processes that have it open.
    package static func connections(ofFamily process: Int32) -> [Int: [Int32]] {
        let sockets = ListeningSockets(state: "01").sockets
        var processesByPort: [Int: [Int32]] = [:]
        for member in ProcessStatus.family(of: process, orWith: nil) {
            let files = openFiles(of: member.id)
            for port in sockets.filter({ files.contains($0.name) }).compactMap(\.port) {
                processesByPort[port, default: []].append(member.id)
            }
        }
        return processesByPort
    }

    /// The files and sockets that a process has open. It is empty if this user may not see them.
    package static func openFiles(of process: Int32) -> Set<String> {
        let directory = "/proc/\(process)/fd"
        return Set(
            Files.names(in: directory).compactMap {
                try? FileManager.default.destinationOfSymbolicLink(atPath: "\(directory)/\($0)")
            })
    }
}
