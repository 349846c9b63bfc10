private func untilClosed<T>(_ read: @escaping @Sendable () async throws -> T) -> AsyncThrowingStream<T, Swift.Error> {
    AsyncThrowingStream(unfolding: {
        do { return try await read() } catch TimError.Closed { return nil }
    })
}

extension Messenger {
    /// Yields the messenger's events until it is closed.
    public func events() -> AsyncThrowingStream<Event, Swift.Error> { untilClosed { try await self.nextEvent() } }
}

extension Timeline {
    /// Yields batches of changes until the messenger is closed.
    public func changes() -> AsyncThrowingStream<[TimelineChange], Swift.Error> { untilClosed { try await self.next() } }
}

extension ConversationList {
    /// Yields batches of changes until the messenger is closed.
    public func changes() -> AsyncThrowingStream<[ListChange], Swift.Error> { untilClosed { try await self.next() } }
}
