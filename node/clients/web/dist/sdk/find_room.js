async function o(t,i){const[n]=(await t.roomDetails([`name:${i}`])).keys();return n}export{o as findRoom};
