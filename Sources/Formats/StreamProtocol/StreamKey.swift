package enum StreamKey: UInt16, CaseIterable, Sendable {
    case declarePublisher = 1
    case publish, publishConfirm, publishError, queryPublisherSequence, deletePublisher
    case subscribe, deliver, credit, storeOffset, queryOffset, unsubscribe
    case create, delete, metadata, metadataUpdate
    case peerProperties, saslHandshake, saslAuthenticate, tune, open, close, heartbeat
    case route, partitions, consumerUpdate, exchangeCommandVersions, streamStats
    case createSuperStream, deleteSuperStream, resolveOffsetSpec

    /// The highest version of the command. The lowest is always 1.
    package var maxVersion: UInt16 { self == .publish || self == .deliver ? 2 : 1 }
}

/// The response code of a request, or the reason of an error.
package struct StreamCode: RawRepresentable, Hashable, Sendable {
    package let rawValue: UInt16

    package init(rawValue: UInt16) { self.rawValue = rawValue }

    package static let ok = StreamCode(rawValue: 1)
    package static let streamDoesNotExist = StreamCode(rawValue: 2)
    package static let subscriptionAlreadyExists = StreamCode(rawValue: 3)
    package static let subscriptionDoesNotExist = StreamCode(rawValue: 4)
    package static let streamAlreadyExists = StreamCode(rawValue: 5)
    package static let streamNotAvailable = StreamCode(rawValue: 6)
    package static let mechanismNotSupported = StreamCode(rawValue: 7)
    package static let authenticationFailure = StreamCode(rawValue: 8)
    package static let saslError = StreamCode(rawValue: 9)
    package static let virtualHostAccessFailure = StreamCode(rawValue: 12)
    package static let unknownFrame = StreamCode(rawValue: 13)
    package static let frameTooLarge = StreamCode(rawValue: 14)
    package static let internalError = StreamCode(rawValue: 15)
    package static let accessRefused = StreamCode(rawValue: 16)
    package static let preconditionFailed = StreamCode(rawValue: 17)
    package static let publisherDoesNotExist = StreamCode(rawValue: 18)
    package static let noOffset = StreamCode(rawValue: 19)
    package static let cannotChangeMechanism = StreamCode(rawValue: 20)
    package static let cannotChangeUser = StreamCode(rawValue: 21)
}
