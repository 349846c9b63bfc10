import{b as a,c as b}from"./chunk-DIZDRYJM.js";import"./chunk-YMDFKOYR.js";export{a as MailboxConnections,b as deleteMailboxes};
