// Replaces the SDK's modules that the page never calls: `Messenger.search`, `Timeline.download` and
// `Client.startMessage`. The page gets `nameMatcher` from names.js.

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

export { omitted as collect, omitted as MessageWriter, omitted as nameMatcher };
