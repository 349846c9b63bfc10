import{b as a,c as b}from"./chunk-TASERCEO.js";import"./chunk-MG4BWNTG.js";export{a as MailboxConnections,b as deleteMailboxes};
