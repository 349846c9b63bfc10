import{b as a,c as b}from"./chunk-F2NRTMGF.js";import"./chunk-OEO4MVLJ.js";export{a as MailboxConnections,b as deleteMailboxes};
