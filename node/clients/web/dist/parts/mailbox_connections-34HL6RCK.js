import{b as a,c as b}from"./chunk-V5VBY4BN.js";import"./chunk-3O2IRQJ7.js";export{a as MailboxConnections,b as deleteMailboxes};
