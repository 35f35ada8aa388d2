import Primitives
import Topology

package struct VirtualHostTraffic: Hashable, Sendable {
    package var messages = MessageTraffic()
    package var receivedBytes: UInt64 = 0
    package var sentBytes: UInt64 = 0

    package init() {}

    package static func += (sum: inout VirtualHostTraffic, more: VirtualHostTraffic) {
        sum.messages += more.messages
        sum.receivedBytes += more.receivedBytes
        sum.sentBytes += more.sentBytes
    }
}
