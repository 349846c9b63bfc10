import{b as a,c as b}from"./chunk-RUNJZTKZ.js";import"./chunk-HLZJCLBW.js";export{a as MailboxConnections,b as deleteMailboxes};
