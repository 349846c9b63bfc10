/// The name of `uniffiEnsureTimAppInitialized` in version 0.4.0.
public func uniffiEnsureTimclusterInitialized() {
    uniffiEnsureTimAppInitialized()
}
