import{b as a,c as b}from"./chunk-7LQOHPUB.js";import"./chunk-DPOW6WY2.js";export{a as MailboxConnections,b as deleteMailboxes};
