/// The resource that a node is short of.
package enum NodeAlarm: String, Hashable, Sendable {
    case memory
    case disk
}
