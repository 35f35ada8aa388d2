package import Gateway
package import Topology

extension LinkURI {
    /// Why an author who is not an administrator may not use this URI; nil if they may.
    ///
    /// A link connects from the node's own machine, and any host name can lead back to it. So it must not lend its
    /// author a login that works only there.
    ///
    /// - Parameter author: the author's name if that is a stored user.
    package func refusal(ofAuthor author: String?, _ configuration: BrokerConfiguration, _ topology: Topology)
        -> String?
    {
        var logins: [(user: String, password: String)] = []
        if !usesExternalLogin, host != nil || password != nil {
            logins.append((user ?? "guest", password ?? LoginOptions.builtInPassword))
        }
        if logsInAnonymously, let anonymous = configuration.amqp10.anonymousUser {
            logins.append((anonymous, configuration.amqp10.anonymousPassword))
        }
        return logins.first { user, password in
            author?.hasSameBytes(as: user) != true
                && configuration.logins.isOnlyLocal(user: user, password: password, in: topology)
        }.map { "only an administrator may use the default password or a loopback user, here '\($0.user)'" }
    }
}
