/// Where a broker waits for clients.
struct Listener {
    let address: ListenAddress
    /// What was asked for: one that stands for every address has a listener for each family.
    let asked: ListenAddress
    /// Whether they speak TLS.
    let isEncrypted: Bool
    /// Takes no new ones.
    let close: () -> Void
}
