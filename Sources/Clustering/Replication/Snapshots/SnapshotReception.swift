import LogStore
import Primitives
import Raft

/// The snapshot that a replica is receiving from its leader, if any; see `SnapshotReceiver`.
struct SnapshotReception {
    private var storage = BoxedOptional<IncomingSnapshot>()
    private(set) var snapshot: IncomingSnapshot? {
        get { storage.value }
        _modify { yield &storage.value }
    }

    var isActive: Bool { !storage.isEmpty }
    /// Whether the snapshot is complete, and the record that makes it current is being written.
    var isInstalling: Bool { isActive && snapshot?.install != nil }

    mutating func begin(_ incoming: IncomingSnapshot) { snapshot = incoming }
    mutating func end() -> IncomingSnapshot? { snapshot.take() }
    mutating func append(_ chunk: Bytes) { snapshot?.append(chunk) }
    mutating func beginPart(through: LogIndex, _ terms: [LogIndex: Term]) { snapshot?.writing = (through, terms) }
    mutating func beginDecoding() { snapshot?.isDecoding = true }

    /// Returns false if no part was being written.
    mutating func finishPart() -> Bool {
        guard let writing = snapshot?.writing.take() else { return false }
        invariant(snapshot.map { $0.through < writing.through } ?? false, "each stored part advances the transfer")
        snapshot?.through = writing.through
        return true
    }

    mutating func beginInstalling(_ install: SnapshotInstall) {
        snapshot?.install = install
        snapshot?.isDecoding = false
    }

    /// Holds back an append until the snapshot's installation has finished.
    mutating func hold(_ message: RaftMessage, _ entries: [Entry], from node: NodeID) {
        snapshot?.install?.hold(message, entries, from: node)
    }

    /// Records a durable entry if it belongs to the snapshot, and returns whether it does.
    mutating func claim(_ location: EntryLocation) -> Bool { isActive && snapshot?.append(location) ?? false }

    func needs(_ location: EntryLocation) -> Bool { snapshot?.needs(location) ?? false }

    mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        snapshot?.move(location, to: copy) ?? false
    }

    /// Describes the installation in progress, if any, for the replica's stored metadata (`ReplicaMetadata`).
    func pendingInstallation(initialDescriptor: GroupDescriptor) -> ReplicaMetadata.Installation? {
        guard let snapshot, snapshot.install != nil else { return nil }
        return ReplicaMetadata.Installation(
            snapshot: snapshot.name.index, index: snapshot.configuration?.index ?? .zero,
            descriptor: snapshot.configuration?.descriptor ?? initialDescriptor)
    }
}
