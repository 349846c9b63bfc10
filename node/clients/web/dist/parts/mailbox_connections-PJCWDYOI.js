import{b as a,c as b}from"./chunk-ONUTCX2S.js";import"./chunk-JPGVEMMU.js";export{a as MailboxConnections,b as deleteMailboxes};
