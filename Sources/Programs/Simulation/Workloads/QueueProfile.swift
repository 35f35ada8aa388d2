import AMQP
import Primitives
import QuorumQueue

/// The arguments of a queue, and the behaviour of its clients. Each queue of a run draws its own.
struct QueueProfile {
    var arguments: FieldTable
    var publishers = PublisherProfile()
    var isExclusive = false
    var grouping = Grouping.never
    var jobs: JobProfile?

    /// A queue without a delivery limit. Every message must be consumed eventually, however many consumers fail.
    static let plain = QueueProfile(arguments: ["x-delivery-limit": .int64(-1)])
    static let deadLetters = "letters"

    static let deadLetterTargets =
        [deadLetters] + RetryCycle.deadLetterTargets.values.sorted() + FailingServices.deadLetterTargets

    static func getsDeadLetters(_ queue: String?) -> Bool { deadLetterTargets.contains { $0 == queue } }

    static func deadLetterTarget(of stamp: MessageStamp, from source: String) -> String {
        if FailingServices.contains(source) { return FailingServices.target(of: stamp) }
        return RetryCycle.deadLetterTargets[source] ?? deadLetters
    }

    private init(arguments: FieldTable) { self.arguments = arguments }

    init(_ random: inout SeededRandom) {
        self = QueueProfile.plain
        if random.oneIn(4) { return }
        var fields: [(String, FieldValue)] = []
        func addRandomNumber(_ name: String, oneIn chance: UInt64, upTo bits: UInt64) {
            if random.oneIn(chance) {
                fields.append((name, .int64(Int64(1 + random.next(below: 2 << random.next(below: bits))))))
            }
        }
        if !random.oneIn(3) { fields.append(("x-dead-letter-exchange", .string(QueueProfile.deadLetters))) }
        switch random.next(below: 3) {
        case 0: fields.append(("x-queue-type", .string("quorum")))
        case 1:
            fields.append(("x-queue-type", .string("classic")))
            addRandomNumber("x-max-priority", oneIn: 2, upTo: 6)
        default: break
        }
        // One queue in three keeps the default delivery limit.
        if !random.oneIn(3) { fields.append(("x-delivery-limit", .int64(Int64(random.next(below: 6)) - 1))) }
        addRandomNumber("x-message-ttl", oneIn: 2, upTo: 13)
        addRandomNumber("x-max-length", oneIn: 3, upTo: 8)
        addRandomNumber("x-max-length-bytes", oneIn: 4, upTo: 14)
        let overflow = ["drop-head", "reject-publish", "reject-publish-dlx"]
        fields.append(("x-overflow", .string(overflow[Int(random.next(below: 3))])))
        if random.oneIn(3) { fields.append(("x-single-active-consumer", .bool(true))) }
        if random.oneIn(3) {
            let types = ["all", "failed", "returned"]
            fields.append(("x-delayed-retry-type", .string(types[Int(random.next(below: 3))])))
            addRandomNumber("x-delayed-retry-min", oneIn: 1, upTo: 9)
            addRandomNumber("x-delayed-retry-max", oneIn: 2, upTo: 10)
        }
        arguments = FieldTable(fields.map { FieldTable.Field($0.0, $0.1) })
        publishers = PublisherProfile(&random)
        isExclusive = arguments["x-single-active-consumer"] == nil && random.oneIn(6)
        // A resent message that is refused again would be dead-lettered twice.
        if arguments["x-overflow"] == .string("reject-publish-dlx") { publishers.hasNumbers = false }
    }
}

struct PublisherProfile {
    var hasPriorities = false
    var hasExpirations = false
    var hasDelays = false
    /// Whether publishers add publishing IDs, and send some messages twice.
    var hasNumbers = false

    init() {}

    init(_ random: inout SeededRandom) {
        hasPriorities = random.oneIn(3)
        hasExpirations = random.oneIn(3)
        hasDelays = random.oneIn(4)
        hasNumbers = random.oneIn(4)
    }

    func options(_ random: inout SeededRandom) -> PublishOptions {
        var options = PublishOptions()
        if hasPriorities && !random.oneIn(3) { options.priority = UInt8(random.next(below: 40)) }
        if hasExpirations && random.oneIn(2) { options.expiration = random.next(below: 2 << random.next(below: 12)) }
        if hasDelays && random.oneIn(4) { options.delay = 1 + random.next(below: 2 << random.next(below: 10)) }
        return options
    }
}
