import{b as a,c as b}from"./chunk-HZFNN7YH.js";import"./chunk-FNIZBAUP.js";export{a as MailboxConnections,b as deleteMailboxes};
