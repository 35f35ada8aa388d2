import Primitives
import QueueHost
import Replication
import Testing
import Topology

/// Monitoring samples active queues without reading the idle ones.
@Suite struct QueueActivityTests {
    @Test func onlyQueuesThatWereUsedOrElectedAreSampled() throws {
        let nodes = ToyNodes.withVirtualHost(ShardConfiguration())
        let idleQueue = try nodes.queue("idle")
        let busyQueue = try nodes.queue("busy")
        func sample() -> [GroupID: Int] {
            nodes.advance(milliseconds: 100)
            let queues = nodes[1].queues
            let samples = queues.monitor.takeChangedQueues().compactMap {
                queues.monitor.takeActivity(of: $0, asOf: nodes.now)
            }
            return Dictionary(uniqueKeysWithValues: samples.map { ($0.group, $0.ready) })
        }
        #expect(sample() == [idleQueue.group: 0, busyQueue.group: 0])
        #expect(sample().isEmpty)
        nodes.fill(busyQueue, messages: 3)
        #expect(sample() == [busyQueue.group: 3])
        nodes.advance(milliseconds: 5_500)
        #expect(
            nodes[1].queues.monitor.occupied(among: [.topology, idleQueue.group, busyQueue.group]) == [busyQueue.group])
    }
}
