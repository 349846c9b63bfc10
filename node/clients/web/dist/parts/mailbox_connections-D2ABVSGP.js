import{b as a,c as b}from"./chunk-AJWDC7X2.js";import"./chunk-EOKSLM6O.js";export{a as MailboxConnections,b as deleteMailboxes};
