package import Gateway

/// The listeners of a kind: `listeners.tcp.NAME`. The first that is given takes the place of the default.
package struct NamedListeners: Hashable, Sendable {
    private(set) var names: [String] = []
    /// Where to listen, in the order in which they were given.
    package private(set) var addresses: [ListenAddress] = []
    /// Whether the configuration names a listener, or `none`.
    private(set) var isConfigured = false

    /// - Parameter address: where to listen when nothing is given.
    init(_ address: ListenAddress? = nil) {
        guard let address else { return }
        names = ["default"]
        addresses = [address]
    }

    mutating func set(_ name: String, _ address: ListenAddress) {
        if !isConfigured { close() }
        // Files that are read one after the other may name the same place differently.
        if let place = names.firstIndex(of: name) ?? addresses.firstIndex(of: address) {
            names.remove(at: place)
            addresses.remove(at: place)
        }
        names.append(name)
        addresses.append(address)
    }

    /// Takes all away.
    mutating func close() {
        names = []
        addresses = []
        isConfigured = true
    }
}
