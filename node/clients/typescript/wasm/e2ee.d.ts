/* tslint:disable */
/* eslint-disable */

/**
 * One device of one account.
 */
export class Device {
    free(): void;
    [Symbol.dispose](): void;
    /**
     * Restores the device from `state`, or creates one with the ID `device_id`.
     */
    constructor(host: any, account: string, device_id: string, state?: Uint8Array | null);
    /**
     * Repairs what a rewind of the server has lost, and returns the status as JSON, as the operation `sync`
     * does.
     */
    rewound(): Promise<string>;
    /**
     * Calls the method that `operation` names. Await each call before making the next.
     */
    run(operation: string, json: string): Promise<string>;
}

/**
 * Decrypts one file.
 */
export class FileDecryptor {
    free(): void;
    [Symbol.dispose](): void;
    /**
     * Checks the whole file, returns its last bytes, and frees this object.
     */
    finish(): Uint8Array;
    /**
     * Takes the JSON that describes the file.
     */
    constructor(description: string);
    /**
     * Returns the next bytes of the file. Use them only once `finish` has succeeded.
     */
    push(bytes: Uint8Array): Uint8Array;
}

/**
 * Encrypts one file with a new key.
 */
export class FileEncryptor {
    free(): void;
    [Symbol.dispose](): void;
    /**
     * After `finish`, returns the JSON that describes the file in its message.
     */
    description(): string;
    /**
     * Returns the last bytes of the upload.
     */
    finish(name: string, media_type: string): Uint8Array;
    /**
     * Generates the key.
     */
    constructor();
    /**
     * Returns the next bytes of the upload.
     */
    push(bytes: Uint8Array): Uint8Array;
}

/**
 * Returns the network address that a recovery key controls.
 */
export function addressOf(recovery_key: string): string;

/**
 * Returns the size of the upload for a file of `size` bytes.
 */
export function encryptedSize(size: number): number;

/**
 * Returns a new recovery key.
 */
export function generateRecoveryKey(): string;

export type InitInput = RequestInfo | URL | Response | BufferSource | WebAssembly.Module;

export interface InitOutput {
    readonly memory: WebAssembly.Memory;
    readonly __wbg_device_free: (a: number, b: number) => void;
    readonly __wbg_filedecryptor_free: (a: number, b: number) => void;
    readonly __wbg_fileencryptor_free: (a: number, b: number) => void;
    readonly addressOf: (a: number, b: number) => [number, number, number, number];
    readonly device_new: (a: any, b: number, c: number, d: number, e: number, f: number, g: number) => [number, number, number];
    readonly device_rewound: (a: number) => any;
    readonly device_run: (a: number, b: number, c: number, d: number, e: number) => any;
    readonly encryptedSize: (a: number) => number;
    readonly filedecryptor_finish: (a: number) => [number, number, number, number];
    readonly filedecryptor_new: (a: number, b: number) => [number, number, number];
    readonly filedecryptor_push: (a: number, b: number, c: number) => [number, number, number, number];
    readonly fileencryptor_description: (a: number) => [number, number];
    readonly fileencryptor_finish: (a: number, b: number, c: number, d: number, e: number) => [number, number, number, number];
    readonly fileencryptor_new: () => number;
    readonly fileencryptor_push: (a: number, b: number, c: number) => [number, number];
    readonly generateRecoveryKey: () => [number, number];
    readonly wasm_bindgen__closure__destroy__h95d68ac3c5914b1a: (a: number, b: number) => void;
    readonly wasm_bindgen__convert__closures_____invoke__h7c498fcbbe818076: (a: number, b: number, c: any, d: any) => void;
    readonly wasm_bindgen__convert__closures_____invoke__h7ff9bb1f0aaacd25: (a: number, b: number, c: any) => void;
    readonly __wbindgen_malloc: (a: number, b: number) => number;
    readonly __wbindgen_realloc: (a: number, b: number, c: number, d: number) => number;
    readonly __wbindgen_exn_store: (a: number) => void;
    readonly __externref_table_alloc: () => number;
    readonly __wbindgen_externrefs: WebAssembly.Table;
    readonly __wbindgen_free: (a: number, b: number, c: number) => void;
    readonly __externref_table_dealloc: (a: number) => void;
    readonly __wbindgen_start: () => void;
}

export type SyncInitInput = BufferSource | WebAssembly.Module;

/**
 * Instantiates the given `module`, which can either be bytes or
 * a precompiled `WebAssembly.Module`.
 *
 * @param {{ module: SyncInitInput }} module - Passing `SyncInitInput` directly is deprecated.
 *
 * @returns {InitOutput}
 */
export function initSync(module: { module: SyncInitInput } | SyncInitInput): InitOutput;

/**
 * If `module_or_path` is {RequestInfo} or {URL}, makes a request and
 * for everything else, calls `WebAssembly.instantiate` directly.
 *
 * @param {{ module_or_path: InitInput | Promise<InitInput> }} module_or_path - Passing `InitInput` directly is deprecated.
 *
 * @returns {Promise<InitOutput>}
 */
export default function __wbg_init (module_or_path?: { module_or_path: InitInput | Promise<InitInput> } | InitInput | Promise<InitInput>): Promise<InitOutput>;
