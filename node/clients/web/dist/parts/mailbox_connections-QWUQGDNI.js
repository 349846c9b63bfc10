import{b as a,c as b}from"./chunk-7D6QBOUA.js";import"./chunk-5KO5CSQZ.js";export{a as MailboxConnections,b as deleteMailboxes};
