import{b as a,c as b}from"./chunk-GL2IXDQ2.js";import"./chunk-MYRVHXMO.js";export{a as MailboxConnections,b as deleteMailboxes};
