/// The nodes that peer discovery finds under this cluster's DNS name, although they belong to another cluster.
package actor ForeignNodes {
    /// The foreign nodes' names; nil instead of an empty list.
    private(set) var names: [String]?

    package func update(_ names: [String]) { self.names = names.isEmpty ? nil : names }
}
