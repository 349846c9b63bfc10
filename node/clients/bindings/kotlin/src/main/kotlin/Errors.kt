package io.timcluster.client

/** The generated code writes `TimFailure.ErrorHandler`, but Kotlin does not find a companion's name through an alias. */
internal val TimException.ErrorHandler.ErrorHandler: TimException.ErrorHandler
    get() = this
