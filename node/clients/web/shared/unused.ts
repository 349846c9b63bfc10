// Replaces the SDK's modules that the page never calls: `Messenger.search`, `Timeline.download` and
// `Client.startMessage`. The page imports `nameMatcher` and the steps of a sign-on from their own modules.

function omitted(): never {
  throw new Error("the page's bundle omits this part of the SDK");
}

export class LocalSearch {
  find = omitted;
  unload(): void {}
}

export class MediaCache {
  download = omitted;
}

export {
  omitted as collect,
  omitted as MessageWriter,
  omitted as nameMatcher,
  omitted as beginSignOn,
  omitted as endSignOn,
  omitted as finishSignOn,
  omitted as SignOnError,
  omitted as signOnProviders,
};
