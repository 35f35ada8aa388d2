/// The state of a message group. It exists while the group has waiting messages, slots in use or a partly used rate.
struct GroupRecord: Sendable {
    var backlog = GroupBacklog()
    var bucket = TokenBucket()
    /// The ready messages: those in `backlog`, and those that were requeued or delayed.
    var waiting = 0
    /// The round-robin position. Among groups that are otherwise equal, the lowest turn is served first.
    var roundRobinPosition: UInt64 = 0
    /// The group's ID, or 0 if this record is unused.
    var id: UInt32 = 0
    /// The next record with the same hash, or -1.
    fileprivate var next: Int32 = -1
    // The concurrency slots in use: by unsettled messages, by those awaiting a retry, and by parked dead letters.
    var held: Int32 = 0
    var retrying: Int32 = 0
    var parked: Int32 = 0
    var hasReturned = false
    var isEligible = false

    init(id: UInt32) { self.id = id }

    var slots: Int { Int(held) + Int(retrying) + Int(parked) }
}

/// A hash table of group records by ID. An ID is already a hash, so a lookup is far cheaper than in a `Dictionary`.
struct GroupTable: Sendable {
    /// A record keeps its index until it is removed. Indices differ between replicas, so must not affect behaviour.
    var records: [GroupRecord] = []
    private var freeIndices: [Int32] = []
    /// The first record of each hash chain, or -1. Its count is a power of two.
    private var bucketHeads: [Int32] = [-1]

    var count: Int { records.count - freeIndices.count }
    var indices: [Int] { records.indices.filter { records[$0].id != 0 } }

    private func chain(of id: UInt32) -> Int { Int(id) & (bucketHeads.count - 1) }

    func index(of id: UInt32) -> Int? {
        var index = Int(bucketHeads[chain(of: id)])
        while index >= 0 && records[index].id != id { index = Int(records[index].next) }
        return index < 0 ? nil : index
    }

    /// Returns the index of a group's record, which is created if needed.
    mutating func open(_ id: UInt32) -> Int {
        if let index = index(of: id) { return index }
        if count >= bucketHeads.count {
            bucketHeads = Array(repeating: -1, count: bucketHeads.count * 2)
            for index in indices { addToBucket(index) }
        }
        let index = freeIndices.popLast().map { Int($0) } ?? records.count
        if index == records.count { records.append(GroupRecord(id: id)) } else { records[index].id = id }
        addToBucket(index)
        return index
    }

    mutating func insert(_ record: GroupRecord) {
        let index = open(record.id)
        let next = records[index].next
        records[index] = record
        records[index].next = next
    }

    private mutating func addToBucket(_ index: Int) {
        let chain = chain(of: records[index].id)
        records[index].next = bucketHeads[chain]
        bucketHeads[chain] = Int32(index)
    }

    mutating func remove(_ index: Int) {
        let chain = chain(of: records[index].id)
        var previous = Int(bucketHeads[chain])
        if previous == index {
            bucketHeads[chain] = records[index].next
        } else {
            while records[previous].next != index { previous = Int(records[previous].next) }
            records[previous].next = records[index].next
        }
        records[index] = GroupRecord(id: 0)
        freeIndices.append(Int32(index))
    }
}
