import Synchronization

/// Tracks the passwords with which a node's connections bind for their permission checks.
///
/// Directories lock an account after a few rejected binds. A password that was rejected once is therefore not sent
/// again, on any connection, until a login has succeeded with it.
final class LDAPPasswords: Sendable {
    fileprivate struct Key: Hashable {
        let dn: [UInt8]
        let password: [UInt8]
    }

    fileprivate final class Status: Sendable {
        /// Held during a bind, so that simultaneous checks cannot each send an outdated password.
        let bindLock = Mutex(())
        let isRejected = Atomic(false)
    }

    /// One login's use of a password. The password is forgotten with its last lease.
    final class Lease: Sendable {
        private let owner: LDAPPasswords
        private let key: Key
        private let status: Status

        fileprivate init(owner: LDAPPasswords, key: Key, status: Status) {
            self.owner = owner
            self.key = key
            self.status = status
        }

        deinit { owner.release(key) }

        var isRejected: Bool { status.isRejected.load(ordering: .relaxed) }

        func guarding(_ directory: any LDAPDirectory) -> any LDAPDirectory {
            GuardedDirectory(directory: directory, status: status)
        }
    }

    private struct GuardedDirectory: LDAPDirectory {
        let directory: any LDAPDirectory
        let status: Status

        func bind(_ identity: LDAPIdentity) throws -> String? {
            try status.bindLock.withLock { _ in
                if status.isRejected.load(ordering: .relaxed) { return LDAPPasswords.rejection }
                guard let reason = try directory.bind(identity) else { return nil }
                status.isRejected.store(true, ordering: .relaxed)
                return "\(reason); \(LDAPPasswords.rejection)"
            }
        }

        func search(_ base: String, _ scope: LDAPScope, filter: String, attribute: String?) throws -> [String]? {
            try directory.search(base, scope, filter: filter, attribute: attribute)
        }
    }

    static let rejection =
        "LDAP no longer accepts the password of this login; set auth_ldap.other_bind to check permissions without it"

    private let entries = Mutex<[Key: (status: Status, leases: Int)]>([:])

    /// Records that the directory has just accepted a password.
    func lease(dn: String, password: [UInt8]) -> Lease {
        let key = Key(dn: LDAPText.comparable(dn: dn), password: password)
        let status = entries.withLock { entries in
            let entry = entries[key] ?? (status: Status(), leases: 0)
            entries[key] = (entry.status, entry.leases + 1)
            return entry.status
        }
        status.isRejected.store(false, ordering: .relaxed)
        return Lease(owner: self, key: key, status: status)
    }

    private func release(_ key: Key) {
        entries.withLock { entries in
            entries[key]?.leases -= 1
            if entries[key]?.leases == 0 { entries[key] = nil }
        }
    }
}
