import LogStore
package import Primitives
import QuorumQueue
import Replication

extension QueueService {
    /// Takes an image (a point-in-time view for a backup) of a queue's messages, once a quorum has confirmed that this
    /// node is the leader. The image replaces any earlier one.
    ///
    /// - Parameter hold: The result of `holdForwarding`. The image then includes what was forwarded despite that hold.
    /// - Returns: The image's ID, which also identifies the answer in `QueueOutput.images`.
    package func openImage(of group: GroupID, hold: UInt64?, now: Instant) -> UInt64 {
        host.advance(to: now)
        queues[group]?.replica.wake()
        guard let queue = queues[group], queue.replica.isServing else { return refuseImage(host.nextRequestID()) }
        return queue.beginRead(.image(hold: hold))
    }

    /// Keeps an image for another `QueueImage.idleTimeout`, and ends the hold under which it was taken.
    ///
    /// - Returns: Whether the image exists.
    package func renewImage(_ id: UInt64, of group: GroupID, now: Instant) -> Bool {
        host.advance(to: now)
        guard let queue = queues[group] else { return false }
        queue.replica.wake()
        if queue.leadership?.hold?.imageID == id { queue.endHold() }
        guard queue.image?.id == id else { return false }
        queue.image?.lastUse = now
        return true
    }

    /// Reads a part of an image.
    ///
    /// - Parameter position: 0, or `next` of the previous part.
    /// - Returns: The ID of the answer in `QueueOutput.images`.
    package func readImage(_ id: UInt64, of group: GroupID, from position: Int, now: Instant) -> UInt64 {
        host.advance(to: now)
        let requestID = host.nextRequestID()
        guard let queue = queues[group], let image = queue.image, image.id == id, 0...image.ranges.count ~= position
        else { return refuseImage(requestID) }
        queue.read(image, from: position, requestID: requestID)
        return requestID
    }

    /// Answers that the image does not exist, and returns `requestID`.
    @discardableResult
    func refuseImage(_ requestID: UInt64) -> UInt64 {
        output.images.append((requestID, .gone))
        return requestID
    }
}

extension LiveRange {
    /// The due time to save for a message. A grouped message keeps only the delay that it was published with: a
    /// restored retry delay would not hold up its group, so later messages of the same key would overtake it.
    fileprivate func savedDue(_ options: PublishOptions, publishedAt time: WallTime) -> WallTime {
        guard options.group != 0 else { return due }
        guard let delay = options.delay, due > time else { return .zero }
        return WallTime(milliseconds: time.milliseconds + min(delay, due.milliseconds - time.milliseconds))
    }
}

extension HostedQueue {
    /// Takes an image. Every message that was confirmed before the request has been applied.
    func takeImage(id: UInt64, under holdID: UInt64?) {
        dropImage()
        let hold = leadership?.hold.flatMap { $0.id == holdID ? $0 : nil }
        hold?.imageID = id
        var ranges = machine.liveRanges
        if let inTransit = hold?.inTransit, !service.planted(.transitNotSaved) {
            ranges = inTransit.merged(with: ranges)
        }
        let (lead, time) = (clockLead, replica.time.milliseconds)
        image = QueueImage(id: id, ranges: ranges, logSize: replica.logByteCount, clockLead: lead, lastUse: host.now)
        service.timers.images.insert(replica.group, at: host.now + QueueImage.idleTimeout)
        let opened = OpenedImage(
            id: id, messageCount: ranges.reduce(0) { $0 + Int($1.count) },
            pausedUntil: machine.pausedUntil?.subtracting(lead: lead), isHeld: hold?.inTransit != nil,
            millisecondsSinceMove: time - min(time, departures.lastMove.milliseconds),
            millisecondsSinceForwarding: time - min(time, departures.lastForwarding.milliseconds),
            isForwarding: machine.isForwarding)
        service.output.images.append((id, .opened(opened)))
    }

    fileprivate func read(_ image: QueueImage, from position: Int, requestID: UInt64) {
        guard image.reading == nil else { return service.output.images.append((requestID, .unreadable)) }
        self.image?.reading = QueueImage.Reading(requestID: requestID, ranges: position..<position, entries: [:])
        let replacements = image.ranges[position...].prefix(QueueImage.replacementLimit).filter {
            $0.place != nil && $0.due == .zero
        }
        replica.readBodies(of: replacements.map(\.firstID), byteLimit: QueueImage.partSize) { [weak self] bodies in
            guard let self, self.image?.reading?.requestID == requestID else { return }
            self.image?.reading?.replacements = bodies
            readEntriesOfImage()
        }
    }

    private func readEntriesOfImage() {
        guard let image, var reading = image.reading else { return }
        invariant(reading.read == nil && reading.ranges.isEmpty, "the entries of a part are requested once")
        let position = reading.ranges.lowerBound
        var locations: [EntryLocation] = []
        var last = LogIndex.zero
        var size = 0
        for range in image.ranges[position...] {
            if range.index != last && reading.replacements[range.firstID] == nil {
                guard size < QueueImage.partSize else { break }
                last = range.index
                if let entry = replica.cachedEntry(at: last) {
                    reading.entries[last] = entry
                    size += entry.bytes.count
                } else if let location = replica.location(of: last) {
                    locations.append(location)
                    size += Int(location.length)
                }
            }
            reading.ranges = position..<reading.ranges.upperBound + 1
        }
        self.image?.lastUse = host.now
        self.image?.reading = reading
        if locations.isEmpty {
            imageRead(nil, .success([]))
        } else {
            self.image?.reading?.read = replica.read(locations)
        }
    }

    /// Completes a part with the entries that had to be read from disk, as far as they could be read.
    ///
    /// - Parameter read: The ID of the disk read. A read for an earlier image is ignored.
    func imageRead(_ read: UInt64?, _ result: Result<[Entry], EntryReadFailure>) {
        guard let image, var reading = image.reading, reading.read == read else { return }
        self.image?.reading = nil
        self.image?.lastUse = host.now
        switch result {
        case .success(let entries): for entry in entries { reading.entries[entry.index] = entry }
        // Damaged entries are fetched from other members. Relocated entries are found by the next request.
        case .failure(.damaged(let location)): replica.reportDamage(at: location)
        case .failure: break
        }
        invariant(reading.ranges.upperBound <= image.ranges.count, "a part belongs to the current image")
        var part = QueueImagePart()
        var position = reading.ranges.lowerBound
        for range in image.ranges[reading.ranges] {
            if let replacement = reading.replacements[range.firstID] {
                part.messages.append(QueueImagePart.Message(body: replacement.bytes, due: .zero))
                position += 1
                continue
            }
            guard let entry = reading.entries[range.index] else { break }
            let table = table(of: entry)
            for ordinal in range.ordinals {
                guard let location = table[ordinal] else { continue }
                let due = range.savedDue(location.options, publishedAt: entry.header.timestamp)
                    .subtracting(lead: image.clockLead)
                part.messages.append(QueueImagePart.Message(body: entry.bodies[location.range], due: due))
            }
            position += 1
        }
        let madeNoProgress = position == reading.ranges.lowerBound && position < image.ranges.count
        if position < image.ranges.count { part.next = position }
        self.image?.isRead = part.next == nil
        if part.next == nil { imageTimerFired() }
        service.output.images.append((reading.requestID, madeNoProgress ? .unreadable : .part(part)))
    }

    /// Whether snapshots must keep the log's entries: an image needs them, or the stream's files were just synced.
    func pinsLog() -> Bool {
        guard leadership?.hold == nil else { return true }
        guard let image else { return stream?.writer.defersSnapshot ?? false }
        if replica.logByteCount - image.logSize < QueueImage.growthLimit { return true }
        dropImage()
        return false
    }

    func imageTimerFired() {
        guard let end = image?.expiry else { return }
        if end <= host.now { dropImage() } else { service.timers.images.insert(replica.group, at: end) }
    }

    func dropImage() {
        if let reading = image?.reading { service.refuseImage(reading.requestID) }
        image = nil
    }
}
