public import Primitives

/// The bodies of consecutive messages in one contiguous buffer. Several bodies need one small array of offsets, and a
/// single body needs no allocation.
public struct MessageBodies: RandomAccessCollection, Sendable {
    public let bytes: Bytes
    /// Where each body ends in `bytes`, ascending; empty when there is one body.
    private let ends: [UInt32]

    public init(_ body: Bytes) {
        bytes = body
        ends = []
    }

    /// Wraps concatenated bodies. `lengths` must not be empty and must add up to `bytes.count`, which is under 4 GiB.
    public init(_ bytes: Bytes, lengths: some Collection<Int>) {
        precondition(!lengths.isEmpty && bytes.count <= Int(UInt32.max))
        self.bytes = bytes
        guard lengths.count > 1 else {
            ends = []
            return
        }
        var ends: [UInt32] = []
        ends.reserveCapacity(lengths.count)
        var end = 0
        for length in lengths {
            end += length
            ends.append(UInt32(end))
        }
        precondition(end == bytes.count)
        self.ends = ends
    }

    private init(bytes: Bytes, ends: [UInt32]) {
        self.bytes = bytes
        self.ends = ends
    }

    public var startIndex: Int { 0 }
    /// The number of bodies, at least 1.
    public var endIndex: Int { Swift.max(1, ends.count) }

    /// The body at `index`, as a slice that shares the buffer.
    public subscript(index: Int) -> Bytes {
        guard !ends.isEmpty else {
            precondition(index == 0)
            return bytes
        }
        let start = index == 0 ? 0 : Int(ends[index - 1])
        return bytes[start..<Int(ends[index])]
    }

    public func length(of index: Int) -> Int {
        ends.isEmpty ? bytes.count : Int(ends[index]) - (index == 0 ? 0 : Int(ends[index - 1]))
    }

    /// The bodies after the first `n`. At least one must remain.
    func removingFirst(_ n: Int) -> MessageBodies {
        precondition(n >= 0 && n < count)
        guard n > 0 else { return self }
        let start = ends[n - 1]
        guard n < ends.count - 1 else { return MessageBodies(self[n]) }
        return MessageBodies(bytes: bytes[Int(start)..<bytes.count], ends: ends[n...].map { $0 - start })
    }
}

extension MessageBodies: Equatable {
    public static func == (a: MessageBodies, b: MessageBodies) -> Bool { a.elementsEqual(b) }
}
