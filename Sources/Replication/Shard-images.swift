import LogStore
package import Primitives
import QuorumQueue

/// What became of a question about an image.
package enum QueueImageAnswer: Sendable {
    /// The image is there, with so many messages.
    case opened(UInt64, messages: Int)
    case part(QueueImagePart)
    /// The part cannot be read now.
    case unreadable
    /// This node does not lead the queue, or has the image no more.
    case gone
}

/// Messages of an image.
package struct QueueImagePart: Sendable {
    /// A message as the queue keeps it.
    package struct Message: Sendable {
        /// Its body.
        package let body: Bytes
        /// See `LiveStretch.due`.
        package let due: WallTime
    }

    /// In the order in which they were published.
    package var messages: [Message] = []
    /// Where the next part begins; nil behind the last.
    package var next: Int?
}

/// The messages of a queue as they were at one moment. While somebody reads it, the queue goes on, and no snapshot of
/// this replica gives up the entries that hold them.
struct QueueImage {
    /// The number of the question that it answers.
    let id: UInt64
    let stretches: [LiveStretch]
    /// Bytes of the replica's log when it was taken.
    let logSize: Int
    var lastUse: Instant
    /// The part that is being read.
    var reading: Reading?

    struct Reading {
        var question: UInt64
        /// The number of the read; nil before it begins.
        var read: UInt64?
        var stretches: Range<Int>
        /// The entries that were in memory.
        var entries: [LogIndex: Entry]
    }

    /// An image that nobody has read from for so long is given up.
    static let patience = Interval.seconds(30)
    /// An image is given up when the log has grown by so many bytes since: a slow reader must not fill the disk.
    static let growthLimit = 4 << 30
    /// Bytes of entries in one part, and one entry.
    static let partSize = 1 << 20
}

extension Shard {
    /// Takes an image of a queue's messages when the followers have said that this node leads it. It takes the place of
    /// an earlier one.
    ///
    /// - Returns: names the image, and the answer in `ShardOutput.images`.
    package func openImage(of group: GroupID, now: Instant) -> UInt64 {
        self.now = now
        guard let replica = replicas[group], replica.isServing, replica.queue != nil else {
            return refuseImage(nextQuestion())
        }
        return ask(replica, for: .image)
    }

    /// Leader: everything that was confirmed before the image was asked for is applied.
    func takeImage(_ replica: Replica, of machine: QueueMachine, id: UInt64) {
        dropImage(of: replica)
        let stretches = machine.liveStretches
        replica.queue?.image = QueueImage(
            id: id, stretches: stretches, logSize: replica.locations.byteCount, lastUse: now)
        timers.images.insert(replica.group, at: now + QueueImage.patience)
        output.images.append((id, .opened(id, messages: stretches.reduce(0) { $0 + Int($1.count) })))
    }

    /// Reads a part of an image.
    ///
    /// - Parameter place: 0, or `next` of the part before.
    /// - Returns: names the answer in `ShardOutput.images`.
    package func readImage(_ id: UInt64, of group: GroupID, from place: Int, now: Instant) -> UInt64 {
        self.now = now
        let question = nextQuestion()
        guard let replica = replicas[group], let image = replica.queue?.image, image.id == id,
            0...image.stretches.count ~= place
        else { return refuseImage(question) }
        guard image.reading == nil else {
            output.images.append((question, .unreadable))
            return question
        }
        var reading = QueueImage.Reading(question: question, stretches: place..<place, entries: [:])
        var locations: [EntryLocation] = []
        var last = LogIndex.zero
        var size = 0
        for stretch in image.stretches[place...] {
            if stretch.index != last {
                guard size < QueueImage.partSize else { break }
                last = stretch.index
                if let entry = replica.tail[last] {
                    reading.entries[last] = entry
                    size += entry.bytes.count
                } else if let location = replica.locations[last] {
                    locations.append(location)
                    size += Int(location.length)
                }
            }
            reading.stretches = place..<reading.stretches.upperBound + 1
        }
        replica.queue?.image?.lastUse = now
        replica.queue?.image?.reading = reading
        if locations.isEmpty {
            imageRead(nil, .success([]), replica)
        } else {
            replica.queue?.image?.reading?.read = request(locations, of: group, for: .image)
        }
        return question
    }

    /// The entries of a part that were not in memory were read, or some of them, or none.
    ///
    /// - Parameter read: its number; one of an earlier image is of no use any more.
    func imageRead(_ read: UInt64?, _ result: Result<[Entry], EntryReadFailure>, _ replica: Replica) {
        guard let queue = replica.queue, let image = queue.image, var reading = image.reading, reading.read == read
        else { return }
        replica.queue?.image?.reading = nil
        replica.queue?.image?.lastUse = now
        switch result {
        case .success(let entries): for entry in entries { reading.entries[entry.index] = entry }
        // Other members are asked for what is damaged; what has moved is found when it is asked for again.
        case .failure(.damaged(let location)): noteDamage(replica, location)
        case .failure: break
        }
        var part = QueueImagePart()
        var place = reading.stretches.lowerBound
        for stretch in image.stretches[reading.stretches] {
            guard let entry = reading.entries[stretch.index] else { break }
            let table = queue.table(of: entry)
            for ordinal in stretch.ordinals {
                guard let location = table[ordinal] else { continue }
                part.messages.append(QueueImagePart.Message(body: entry.bodies[location.range], due: stretch.due))
            }
            place += 1
        }
        let isStuck = place == reading.stretches.lowerBound && place < image.stretches.count
        if place < image.stretches.count { part.next = place }
        output.images.append((reading.question, isStuck ? .unreadable : .part(part)))
    }

    /// Whether somebody reads an image, whose entries have to stay.
    func isImaged(_ replica: Replica) -> Bool {
        guard let image = replica.queue?.image else { return false }
        if replica.locations.byteCount - image.logSize < QueueImage.growthLimit { return true }
        dropImage(of: replica)
        return false
    }

    func runImageExpiries() {
        while let group = timers.images.pop(due: now) {
            guard let replica = replicas[group], let image = replica.queue?.image else { continue }
            let end = image.lastUse + QueueImage.patience
            if end <= now { dropImage(of: replica) } else { timers.images.insert(group, at: end) }
        }
    }

    func dropImage(of replica: Replica) {
        if let reading = replica.queue?.image?.reading { refuseImage(reading.question) }
        replica.queue?.image = nil
    }

    /// - Returns: the question.
    @discardableResult
    func refuseImage(_ question: UInt64) -> UInt64 {
        output.images.append((question, .gone))
        return question
    }
}
