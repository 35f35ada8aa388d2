package import Gateway

/// The listeners under one key, such as `listeners.tcp.NAME`. The first configured one replaces the default.
package struct NamedListeners: Hashable, Sendable {
    private(set) var names: [String] = []
    /// The addresses, in configuration order.
    package private(set) var addresses: [ListenAddress] = []
    /// Whether the configuration names a listener, or `none`.
    private(set) var isConfigured = false

    /// - Parameter address: the default address.
    init(_ address: ListenAddress? = nil) {
        guard let address else { return }
        names = ["default"]
        addresses = [address]
    }

    mutating func set(_ name: String, _ address: ListenAddress) {
        if !isConfigured { close() }
        // A later file may give the same address a different name.
        if let index = names.firstIndex(of: name) ?? addresses.firstIndex(of: address) {
            names.remove(at: index)
            addresses.remove(at: index)
        }
        names.append(name)
        addresses.append(address)
    }

    /// Removes all listeners, including the default.
    mutating func close() {
        names = []
        addresses = []
        isConfigured = true
    }
}
