/// Interns member lists, so that the replicas of groups with the same members share one array.
struct SharedMemberLists {
    /// Exceeds the number of three-node member lists that include this node, even in the largest cluster.
    private static let limit = 512

    private var lists: Set<[GroupDescriptor.Member]> = []

    mutating func share(_ descriptor: GroupDescriptor) -> GroupDescriptor {
        if lists.count >= SharedMemberLists.limit { lists = [] }
        var shared = descriptor
        shared.members = lists.insert(descriptor.members).memberAfterInsert
        return shared
    }
}
