import AMQP
import Messages
import Primitives

/// The dead letters that one queue has stored and settled, for `DeadLetterCheck`.
struct DeadLetterRecords {
    /// One death of a message. It has the same value in the source queue and in the target queue.
    struct Death: Hashable {
        let publisher: UInt64
        let number: UInt64
        /// How often the message has been dead-lettered, including this time.
        let count: Int64

        init(of stamp: MessageStamp, count: Int64) {
            publisher = stamp.publisher
            number = stamp.number
            self.count = count
        }
    }

    /// The dead letters that the current entry has stored, with the names of their source queues.
    private(set) var stored: [(death: Death, source: String, isNumbered: Bool)] = []
    /// The next possible death of each message that the current entry has stored or revived.
    private(set) var possible: [Death] = []
    private(set) var settled: [(death: Death, stamp: MessageStamp)] = []
    /// How often each dead letter was settled. A queue may hold several copies of a message.
    private(set) var settlements: [Death: Int] = [:]
    /// Messages that were refused and became dead letters.
    var refused: Set<UInt64> = []

    mutating func beginEntry() {
        stored = []
        possible = []
        settled = []
    }

    /// Records a stored message if it is a dead letter, and returns its number of deaths.
    mutating func noteStored(_ message: Bytes, _ stamp: MessageStamp, isNumbered: Bool) -> Int64 {
        let properties = message.withUnsafeBytes { (try? MessageView($0))?.decodedProperties }
        guard case .array(let deaths)? = properties?.headers?["x-death"],
            let source = deaths.first?.table?["queue"]?.text
        else { return 0 }
        let count = deaths.compactMap { $0.table?["count"]?.integer }.reduce(0, +)
        stored.append((Death(of: stamp, count: count), source, isNumbered))
        return count
    }

    mutating func notePossibleDeath(of message: QueueModel.Message) {
        possible.append(Death(of: message.stamp, count: message.earlierDeaths + 1))
    }

    mutating func noteSettled(_ message: QueueModel.Message) {
        let death = Death(of: message.stamp, count: message.earlierDeaths + 1)
        settlements[death, default: 0] += 1
        settled.append((death, message.stamp))
    }
}
