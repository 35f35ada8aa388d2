extension AMQP10Error {
    /// The error conditions of the specification that the adapter uses.
    package enum Condition: String {
        case internalError = "amqp:internal-error"
        case notFound = "amqp:not-found"
        case unauthorizedAccess = "amqp:unauthorized-access"
        case decodeError = "amqp:decode-error"
        case resourceLimitExceeded = "amqp:resource-limit-exceeded"
        case notAllowed = "amqp:not-allowed"
        case invalidField = "amqp:invalid-field"
        case notImplemented = "amqp:not-implemented"
        case resourceLocked = "amqp:resource-locked"
        case preconditionFailed = "amqp:precondition-failed"
        case resourceDeleted = "amqp:resource-deleted"
        case illegalState = "amqp:illegal-state"
        case frameSizeTooSmall = "amqp:frame-size-too-small"
        case connectionForced = "amqp:connection:forced"
        case framingError = "amqp:connection:framing-error"
        case handleInUse = "amqp:session:handle-in-use"
        case unattachedHandle = "amqp:session:unattached-handle"
        case detachForced = "amqp:link:detach-forced"
        case transferLimitExceeded = "amqp:link:transfer-limit-exceeded"
        case messageSizeExceeded = "amqp:link:message-size-exceeded"
        case unknownTransaction = "amqp:transaction:unknown-id"
        case transactionRollback = "amqp:transaction:rollback"
    }

    /// The maximum length of a description, in bytes, so that an error fits into the smallest frame.
    private static let descriptionLimit = 360

    package init(_ condition: Condition, _ description: String, info: [AMQP10Value.Pair] = []) {
        let truncatedDescription = String(
            decoding: description.utf8.prefix(AMQP10Error.descriptionLimit), as: UTF8.self)
        self.init(condition.rawValue, truncatedDescription, info: info)
    }
}
