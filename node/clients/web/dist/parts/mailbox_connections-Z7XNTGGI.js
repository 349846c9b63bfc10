import{b as a,c as b}from"./chunk-OESU5WR6.js";import"./chunk-5E3YDPQA.js";export{a as MailboxConnections,b as deleteMailboxes};
