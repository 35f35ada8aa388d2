import Gateway
package import Topology

package struct StoredShovel {
    let parameter: LinkParameter
    let source: StreamSource
    let position: StreamPosition?
    let localSource: QueueRecord?
    private let isRemote: Bool

    package init?(_ parameter: LinkParameter, in topology: Topology) {
        guard parameter.component == .shovel,
            let definition = ShovelDefinition(stored: parameter.value, vhost: parameter.vhost),
            let source = StreamSource(definition), let uri = definition.sourceURIs.first
        else { return nil }
        self.parameter = parameter
        self.source = source
        isRemote = uri.host != nil
        let storedPosition = StreamPosition(LinkState(shovel: parameter.token).value(in: topology))
        position = storedPosition?.source == source.digest ? storedPosition : nil
        let name = uri.host == nil ? definition.source.queue : nil
        localSource = name.flatMap { topology.queue($0, vhost: uri.vhost ?? "/") }
    }

    /// The next offset, if it belongs to an existing stream or queue history of this cluster.
    package var localPosition: (source: QueueRecord, offset: UInt64)? {
        guard let localSource, position?.stream == localSource.streamIdentity, let next = position?.next else {
            return nil
        }
        return (localSource, UInt64(clamping: next))
    }

    /// A warning if the shovel could skip messages because a backup has no position for it; otherwise nil.
    func warningWithoutPosition(isComplete: Bool) -> String? {
        guard position == nil, source.startAgeMilliseconds != nil else { return nil }
        let isStream = source.isDeclaredAsStream || localSource?.type == .stream
        guard isStream || (isRemote && !isComplete) else { return nil }
        return "has no position in the backup, so it may skip messages\(isStream ? "" : " if its source is a stream"). "
            + "Before you resume it, set its x-stream-offset to the first offset that the target lacks, or to 'first'"
    }
}
