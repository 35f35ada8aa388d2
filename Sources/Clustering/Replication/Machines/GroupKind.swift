package import Primitives

/// Identifies the state machine that a group runs. The number is stored with the group; see `GroupDescriptor.kind`.
package struct GroupKind: Hashable, Sendable {
    package let rawValue: UInt8

    package init(_ rawValue: UInt8) { self.rawValue = rawValue }

    /// The cluster's metadata. Only `GroupID.topology` has this kind.
    package static let metadata = GroupKind(0)
    /// A queue. Its group is created when the queue is added to the metadata.
    package static let queue = GroupKind(1)
    /// The MQTT sessions and retained messages of a virtual host. The metadata lists the group like a queue.
    package static let mqttStore = GroupKind(2)
}

package struct UnknownGroupKind: Error, Hashable, CustomStringConvertible {
    package let group: GroupID
    package let kind: GroupKind

    package var description: String {
        "group \(group.rawValue) is of kind \(kind.rawValue), which this release does not support"
    }
}
