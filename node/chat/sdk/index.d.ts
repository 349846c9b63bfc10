// Generated from node/sdk by: npm run sdk --prefix node/chat. Do not edit.
export * from "../../sdk/src/index.ts";
