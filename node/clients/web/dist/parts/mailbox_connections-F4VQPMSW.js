import{b as a,c as b}from"./chunk-DFZDS6OQ.js";import"./chunk-3VWOQNPF.js";export{a as MailboxConnections,b as deleteMailboxes};
