const L=4e3,A=100,p=16e3,a=500,d=16,u=256,M=/[\p{M}\p{Cf}]{30}(?=[\p{M}\p{Cf}])/gu,_=n=>n.replace(M,"$&◌"),l=(n,s)=>n.slice(0,(n.codePointAt(s-1)??0)>65535?s-1:s),T=(n,s=4e3)=>_(n.length>s?`${l(n,s)}…`:n),e=n=>Math.max(n.lastIndexOf(`
`),n.lastIndexOf(" "))+1;function r(n,s=4e3){if(n.length<=s)return n;const c=l(n,s),t=[c.lastIndexOf(`
`)+1,e(c)].find(o=>o>s/2);return c.slice(0,t)}const X=n=>r(n).split(`
`,100).join(`
`);function O(n){const s=r(n,16e3),c=[];for(let t=s.length;t<n.length;){const o=r(n.slice(t,t+4e3+1));c.push(o),t+=o.length}return{start:s,blocks:c}}function E(n,s=0){return s>16?1/0:n.filter(t=>typeof t!="string").reduce((t,o)=>t+(o.elements??1)+E(o.parts,s+1),0)}function N(n,s,c){for(let t=s?n.length:e(n);t>0;){const o=n.slice(0,t).trimEnd(),f=c(o),i=E(f)/500;if(i<=1)return{parts:f,rest:n.slice(o.length)};t=e(n.slice(0,t/Math.max(2,i)))}return{parts:[],rest:n}}export{u as LABEL_LENGTH_MAX,T as clip,X as collapse,O as expand,N as formatBounded,_ as splitMarks};
