import Primitives

extension Topology {
    package static let defaultClusterName = "warren"

    /// The name by which federation distinguishes this cluster from others. It is the cluster's name, unless that is
    /// the default, which all clusters share. The default gets a suffix from the first data directory of the first
    /// initial member, which the metadata keeps even after that node has been removed.
    ///
    /// - Parameter configured: the setting `cluster_name`.
    package func federationName(configured: String) -> String {
        let name = clusterName ?? configured
        guard name == Topology.defaultClusterName else { return name }
        let initialMembers = box.state.dataDirectories.filter { $0.value.first?.since == 0 }
        guard let directoryID = initialMembers.min(by: { $0.key < $1.key })?.value.first?.directoryID else {
            return name
        }
        let digits = String(StableHash.mix(directoryID.high ^ StableHash.mix(directoryID.low)) | 1 << 63, radix: 16)
        return name + "-" + digits.suffix(12)
    }

    /// The server property `cluster_name`. RabbitMQ's links write it into the messages that they consume. A cluster
    /// with an upstream can get these messages back, so it announces its ``federationName(configured:)``.
    package func announcedName(configured: String) -> String {
        let name = clusterName ?? configured
        guard name == Topology.defaultClusterName, hasUpstreams else { return name }
        return federationName(configured: configured)
    }

    private var hasUpstreams: Bool {
        let upstream = TopologyValue.string(LinkParameter.Component.upstream.rawValue)
        return box.state.parameters.values.contains {
            guard case .table(let fields) = $0.value else { return false }
            return fields["component"] == upstream && LinkParameter.isReserved($0.name)
        }
    }
}
