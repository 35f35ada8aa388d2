/// The nodes that peer discovery finds under this cluster's DNS name, although they belong to another cluster.
package actor ForeignNodes {
    /// Nil if there are none.
    private(set) var names: [String]?

    /// Replaces the list.
    package func update(_ names: [String]) { self.names = names.isEmpty ? nil : names }
}
