import Gateway
package import Topology

/// A `LinkState` in a form that another cluster can restore from a backup.
package struct SavedLinkState: Sendable {
    package enum Owner: Sendable {
        /// A restored shovel has another token, so it is found by its name.
        case shovel(vhost: String, name: String)
        case exchangeLink(key: String)
    }

    package var owner: Owner
    /// Nil for a shovel of which a backup has no position.
    package var value: TopologyValue?
    /// The identity of the stream to which a position belongs, if that stream is in the same cluster.
    package var localStream: UInt64?

    package init(_ owner: Owner, value: TopologyValue?, localStream: UInt64? = nil) {
        self.owner = owner
        self.value = value
        self.localStream = localStream
    }

    package static func all(in topology: Topology) -> [SavedLinkState] {
        let positions = topology.linkParameters.compactMap { parameter -> SavedLinkState? in
            guard let shovel = StoredShovel(parameter, in: topology), let position = shovel.position else { return nil }
            return SavedLinkState(
                .shovel(vhost: parameter.vhost, name: parameter.name), value: position.stored,
                localStream: shovel.localPosition?.source.streamIdentity)
        }
        let names = topology.parameters.filter { LinkState.isState($0.name) && UpstreamNames($0.value) != nil }
        return positions + names.map { SavedLinkState(.exchangeLink(key: $0.name), value: $0.value) }
    }

    package enum Restoration: Sendable {
        case store(TopologyCommand)
        /// A warning, to be printed after the shovel's name.
        case warn(String)
        case nothing
    }

    /// - Parameters:
    ///   - isComplete: whether the backup has all positions that its cluster had.
    ///   - pass: a random number. The restored stream gives later offsets to other records than the original did, and a
    ///     target must not mistake those for duplicates.
    package func restoration(in topology: Topology, isComplete: Bool, pass: UInt64) -> Restoration {
        switch owner {
        case .exchangeLink(let key):
            guard LinkState.isState(key), topology.parameter(key) == nil, let names = UpstreamNames(value) else {
                return .nothing
            }
            return .store(.ifUnchanged(.parameter(name: key, nil), .setParameter(name: key, names.stored)))
        case .shovel(let vhost, let name):
            let parameter = topology.linkParameter(.shovel, vhost: vhost, name: name)
            let shovel = parameter.flatMap { StoredShovel($0, in: topology) }
            guard var position = StreamPosition(value) else {
                return shovel?.warningWithoutPosition(isComplete: isComplete).map { .warn($0) } ?? .nothing
            }
            let positionText = position.next.map { "offset \($0)" } ?? "its start"
            guard let shovel, shovel.source.digest == position.source else {
                return .warn(
                    "was at \(positionText), but is not defined with the same source here, so it may skip messages")
            }
            guard shovel.parameter.isPaused, !shovel.parameter.hasStarted || shovel.position == nil else {
                return .warn("has already run in this cluster, so it does not go back to \(positionText)")
            }
            position.epoch = 0
            position.pass = pass
            // Adopt the restored stream's identity, or the shovel would start again at the first record.
            if localStream != nil, let queue = shovel.localSource {
                if queue.type == .stream {
                    position.stream = queue.streamIdentity
                } else if position.landmark != nil {
                    // A queue's history is not always restored, so let the landmark verify the position.
                    position.stream = 0
                }
            }
            let state = LinkState(shovel: shovel.parameter.token)
            let expectedValue = TopologyPrecondition.parameter(name: state.key, state.value(in: topology))
            return .store(.ifUnchanged(expectedValue, .setParameter(name: state.key, position.stored)))
        }
    }
}
