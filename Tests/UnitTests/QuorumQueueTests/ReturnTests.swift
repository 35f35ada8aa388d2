import Foundation
import Primitives
import QuorumQueue
import Testing

/// Many messages that return to the queue in small groups.
struct ReturnTests {
    private let id = session(1)

    /// A queue whose detached consumer holds `count` messages. Unless they are alike, each is a run of its own.
    private func queueWithUnackedMessages(_ count: Int, areAlike: Bool) -> (queue: QueueHarness, sequence: UInt64) {
        var queue = QueueHarness()
        _ = queue.apply(.session(id, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: UInt32(count))))
        for first in stride(from: 0, to: count, by: 1_000) {
            let enqueues = (0..<1_000).map {
                Command.enqueue(1, PublishOptions(expiration: areAlike ? nil : UInt64(1_000_000 + $0)))
            }
            _ = queue.apply([.session(id, UInt64(3 + first))] + enqueues)
        }
        _ = queue.apply(.session(id, UInt64(3 + count)), .detach(consumer: 1))
        return (queue, UInt64(4 + count))
    }

    private func processorSeconds() -> Double {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }

    private func costOfReturning(_ count: Int) -> Double {
        var (queue, sequence) = queueWithUnackedMessages(count, areAlike: false)
        let start = processorSeconds()
        for first in stride(from: 1, through: UInt64(count), by: 20) {
            _ = queue.apply(.session(id, sequence), .return(consumer: 1, first...first + 19, .unused))
            sequence += 1
        }
        #expect(queue.machine.messagesReady == count)
        return processorSeconds() - start
    }

    /// Quadratic growth would give a factor of 400, and n log n one of about 30.
    @Test func twentyTimesTheReturnsDoNotCostQuadraticTime() {
        let small = costOfReturning(1_000)
        let large = costOfReturning(20_000)
        #expect(large < 120 * small)
    }

    @Test(arguments: [false, true]) func orderOfRequeuesDoesNotAffectState(areAlike: Bool) {
        let count = 12_000
        var random = SeededRandom(seed: 5)
        let ascending = Array(1...UInt64(count))
        let shuffled = ascending.map { (random.next(), $0) }.sorted { $0 < $1 }.map(\.1)
        let results = [ascending, shuffled].map { numbers in
            var (queue, sequence) = queueWithUnackedMessages(count, areAlike: areAlike)
            for first in stride(from: 0, to: count, by: 1_000) {
                let returns = numbers[first..<first + 1_000].map { Command.return(consumer: 1, $0...$0, .unused) }
                _ = queue.apply([.session(id, sequence)] + returns)
                sequence += 1_000
            }
            let hash = queue.machine.stateHash()
            let options = ConsumerOptions(prefetch: UInt32(count))
            return (hash: hash, effects: queue.apply(.session(id, sequence), .attach(consumer: 2, options)))
        }
        #expect(results[0].hash == results[1].hash && results[0].effects == results[1].effects)
        var starts: [MessageID] = []
        for case .deliver(let run) in results[1].effects {
            starts.append(MessageID(index: run.index, ordinal: run.firstOrdinal))
        }
        #expect(starts.count == (areAlike ? count / 1_000 : count) && starts == starts.sorted())
    }
}
