extension Shard {
    package var trust: DirectoryTrust { mainState.trust }

    func report(_ evidence: DirectoryTrust.Evidence) { mainState.trust.apply(evidence) }
}
