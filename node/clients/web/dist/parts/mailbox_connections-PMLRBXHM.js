import{b as a,c as b}from"./chunk-WQE6CEJ5.js";import"./chunk-AU5O4V3O.js";export{a as MailboxConnections,b as deleteMailboxes};
