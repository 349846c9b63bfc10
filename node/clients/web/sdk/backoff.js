const M=({first:a,max:o},t,n=Math.random())=>Math.min(a*2**t,o)*(1-n/2);export{M as backoffMs};
