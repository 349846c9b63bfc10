import{b as a,c as b}from"./chunk-Y7I7IY36.js";import"./chunk-BUW5QQ2V.js";export{a as MailboxConnections,b as deleteMailboxes};
