const _=4e3,M=100,L=16e3,A=500,p=16,u=256,E=/[\p{M}\p{Cf}]{30}(?=[\p{M}\p{Cf}])/gu,l=n=>n.replace(E,"$&◌"),f=(n,s)=>n.slice(0,(n.codePointAt(s-1)??0)>65535?s-1:s),d=(n,s=4e3)=>l(n.length>s?`${f(n,s)}…`:n),r=n=>Math.max(n.lastIndexOf(`
`),n.lastIndexOf(" "))+1;function e(n,s=4e3){if(n.length<=s)return n;const c=f(n,s),o=[c.lastIndexOf(`
`)+1,r(c)].find(t=>t>s/2);return c.slice(0,o)}const T=n=>e(n).split(`
`,100).join(`
`);function a(n){const s=e(n,16e3),c=[];for(let o=s.length;o<n.length;){const t=e(n.slice(o,o+4e3+1));c.push(t),o+=t.length}return{start:s,blocks:c}}function i(n,s=0){return s>16?1/0:n.filter(o=>typeof o!="string").reduce((o,t)=>o+1+i(t.parts,s+1),0)}function X(n,s,c){for(let o=s?n.length:r(n);o>0;o=r(n.slice(0,o/2))){const t=c(n.slice(0,o));if(i(t)<=500)return[...t,n.slice(o)]}return[n]}export{u as LABEL_LENGTH_MAX,d as clip,T as collapse,a as expand,X as formatBounded,l as splitMarks};
