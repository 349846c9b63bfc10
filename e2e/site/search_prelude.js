// Runs in the search worker, before the theme's code. That code takes each word of a query as a prefix, so the
// "a" of "restore a backup" would match every word that starts with it, and decide the ranking.
addEventListener("message", ({ data: message }) => {
  const QUERY = 2;
  const FILLER = /^(a|an|and|are|do|for|from|how|i|in|is|my|of|on|or|the|to|what|with)$/i;
  if (message.type !== QUERY) return;
  const words = message.data.split(/\s+/).filter((word) => word && !FILLER.test(word));
  if (words.length > 0) message.data = words.join(" ");
});
