package import Primitives

extension ReplicationNode {
    /// Takes an image of a queue's messages, if this node leads it; see `Shard.openImage`.
    package func openImage(of group: GroupID, _ answer: @escaping (QueueImageAnswer) -> Void) {
        imageQuestions[shard.openImage(of: group, now: .now)] = answer
        setNeedsFlush()
    }

    /// Reads a part of an image; see `Shard.readImage`.
    package func readImage(
        _ id: UInt64, of group: GroupID, from place: Int, _ answer: @escaping (QueueImageAnswer) -> Void
    ) {
        imageQuestions[shard.readImage(id, of: group, from: place, now: .now)] = answer
        setNeedsFlush()
    }
}
