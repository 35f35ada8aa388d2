import HashTreeCollections
import Primitives

extension Topology {
    /// Describes each stored pattern that does not compile on this node and therefore matches nothing. A node with a
    /// newer PCRE2, or an earlier release, may have accepted it.
    package var brokenPatterns: [String] {
        var descriptions: [String] = []
        for host in virtualHosts {
            for policy in box.state.hosts[Bytes(host.name)]?.policies.brokenRecords ?? [] {
                descriptions.append("'\(policy.pattern)' of policy '\(policy.name)' in vhost '\(host.name)'")
            }
        }
        func check(_ patterns: [PermissionPattern], _ kind: String, _ user: String, _ vhost: String) {
            for pattern in patterns where pattern.isBroken {
                descriptions.append("'\(pattern.text)' of the \(kind) of user '\(user)' in vhost '\(vhost)'")
            }
        }
        for grant in permissions {
            check([grant.configure, grant.write, grant.read], "permissions", grant.user, grant.vhost)
        }
        for grant in topicPermissions {
            check([grant.writePattern, grant.readPattern], "topic permissions", grant.user, grant.vhost)
        }
        return descriptions
    }
}
