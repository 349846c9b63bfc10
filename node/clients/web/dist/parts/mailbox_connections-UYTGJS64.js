import{b as a,c as b}from"./chunk-DJ6FHU3L.js";import"./chunk-MSKSKARP.js";export{a as MailboxConnections,b as deleteMailboxes};
