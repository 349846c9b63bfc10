import{b as a,c as b}from"./chunk-GAH4RYR3.js";import"./chunk-TW5FRWCY.js";export{a as MailboxConnections,b as deleteMailboxes};
