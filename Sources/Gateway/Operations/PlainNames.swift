import Primitives
package import Topology

// Queues and exchanges have no line ends in their names: CR and LF are taken out of what a declaration, a binding or a
// deletion says, as RabbitMQ does it. Everybody else who names them may do so with line ends, too: a program that read
// the name from a file says the same everywhere. What an older release made with line ends keeps them, and is found
// first.
extension Topology {
    /// The name that a queue has, or gets.
    package func plainName(queue name: String, vhost: String) -> String {
        name.hasLineEnds && queue(name, vhost: vhost) == nil ? name.withoutLineEnds : name
    }

    /// The name that an exchange has, or gets.
    package func plainName(exchange name: String, vhost: String) -> String {
        name.hasLineEnds && exchange(name, vhost: vhost) == nil ? name.withoutLineEnds : name
    }

    /// Where the default exchange leads with a key that names no queue as it is.
    func queueTarget(forLineEndsIn key: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> GroupID? {
        let name = key.filter { !String.isLineEnd($0) }
        return name.count < key.count ? Bytes(name).withUnsafeBytes { queueTarget($0, in: vhost) } : nil
    }
}

extension String {
    fileprivate var hasLineEnds: Bool { utf8.contains(where: String.isLineEnd) }
    fileprivate var withoutLineEnds: String { String(decoding: utf8.filter { !String.isLineEnd($0) }, as: UTF8.self) }

    fileprivate static func isLineEnd(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r")
    }
}
