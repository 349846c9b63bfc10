// Compares two versions of the SDK's declarations. released/typescript.d.ts ends with an assertion for each export.
//
// Plain assignability is not enough: it misses a removed optional field and a method's new required option, and it rejects
// every class with private members. These types therefore walk both versions and evaluate to the union of all breaks.
// Protected members are not compared.

/** Compiles only if there is no break. The compiler's error then lists them. */
export type None<Breaks extends never> = Breaks;

/** The breaks in a module's functions, classes and constants, and in all types that they accept or return. */
export type ValueBreaks<Released, Current, Name extends string> = Flow<Current, Released, "out", Name, []>;

/** The breaks in a type that users can name. It needs to hold in one direction; `ValueBreaks` checks those in use. */
export type TypeBreaks<Released, Current, Name extends string> = [Flow<Released, Current, "in", Name, []>] extends [
  never,
]
  ? never
  : Flow<Current, Released, "out", Name, []>;

/** A value flows "in" from released code to the current SDK, or "out" from the current SDK to released code. */
type Direction = "in" | "out";
type Reversed<D> = D extends "in" ? "out" : "in";

type Primitive = string | number | bigint | boolean | symbol | null | undefined;
type Callable = (...parameters: never) => unknown;
type Constructor = abstract new (...parameters: never) => unknown;
type IsIdentical<A, B> = (<G>() => G extends A ? 1 : 2) extends <G>() => G extends B ? 1 : 2 ? true : false;
type Assignable<From, To, Path extends string> = [From] extends [To] ? never : `${Path} has an incompatible type`;

/** `Seen` lists the enclosing types, and ends the walk in a recursive one. */
type WasSeen<T, Seen> = Seen extends [infer First, ...infer Rest]
  ? IsIdentical<T, First> extends true
    ? true
    : WasSeen<T, Rest>
  : false;

/** The breaks when a value of type `From` is used as a `To`. */
type Flow<From, To, D extends Direction, Path extends string, Seen extends unknown[]> =
  IsIdentical<From, To> extends true
    ? never
    : unknown extends To
      ? never
      : WasSeen<[From, To], Seen> extends true
        ? never
        : From extends object
          ? AnyOf<From, Exclude<To, Primitive>, D, Path, [...Seen, [From, To]]>
          : Assignable<From, To, Path>;

/** An object has to fit one member of the union `To`. */
type AnyOf<From, To, D extends Direction, Path extends string, Seen extends unknown[]> = [To] extends [never]
  ? Assignable<From, To, Path>
  : true extends (To extends unknown ? ([Objects<From, To, D, Path, Seen>] extends [never] ? true : false) : never)
    ? never
    : To extends unknown
      ? Objects<From, To, D, Path, Seen>
      : never;

type Objects<From, To, D extends Direction, Path extends string, Seen extends unknown[]> =
  IsIdentical<From, To> extends true
    ? never
    : [From, To] extends [Callable, Callable]
      ? Functions<Extract<From, Callable>, Extract<To, Callable>, D, Path, Seen>
      : [From, To] extends [abstract new (...given: infer A) => infer X, abstract new (...given: infer B) => infer Y]
        ?
            | Members<B, A, Reversed<D>, `new ${Path}()`, Seen>
            | Flow<X, Y, D, Path, Seen>
            | Members<Omit<From, "prototype">, Omit<To, "prototype">, D, Path, Seen>
        : To extends Callable | Constructor
          ? Assignable<From, To, Path>
          : [D, HasPrivateMembers<From>] extends ["in", true]
            ? Flow<To, From, "out", Path, Seen>
            : Containers<From, To, D, Path, Seen>;

/** Released code cannot make such an object. It passes one that the current SDK has made, with all new members. */
type HasPrivateMembers<T> = Pick<T, keyof T> extends T ? false : true;

/** Inference sees one signature without type parameters, so generic and overloaded functions are only assigned. */
type Functions<
  From extends Callable,
  To extends Callable,
  D extends Direction,
  Path extends string,
  Seen extends unknown[],
> = [IsPlain<From>, IsPlain<To>] extends [true, true]
  ?
      | Members<Parameters<To>, Parameters<From>, Reversed<D>, `${Path}()`, Seen>
      | (IsIdentical<ReturnType<To>, void> extends true
          ? never
          : Flow<ReturnType<From>, ReturnType<To>, D, `${Path}()`, Seen>)
  : Assignable<From, To, Path>;

type IsPlain<F extends Callable> = IsIdentical<F, (...parameters: Parameters<F>) => ReturnType<F>>;

/** Compares promises and collections by their elements. */
type Containers<From, To, D extends Direction, Path extends string, Seen extends unknown[]> = [From, To] extends [
  Promise<infer A>,
  Promise<infer B>,
]
  ? Flow<A, B, D, Path, Seen>
  : [From, To] extends [readonly [unknown, ...unknown[]], readonly [unknown, ...unknown[]]]
    ? Members<From, To, D, Path, Seen>
    : [From, To] extends [AsyncIterable<infer A>, AsyncIterable<infer B>]
      ? Assignable<keyof To, keyof From, Path> | Flow<A, B, D, `${Path}[]`, Seen>
      : [From, To] extends [Iterable<infer A>, Iterable<infer B>]
        ? Assignable<keyof To, keyof From, Path> | Flow<A, B, D, `${Path}[]`, Seen>
        : Members<From, To, D, Path, Seen>;

/** The fields of an object, or the positions of a parameter list. */
type Keys<T> = T extends readonly unknown[]
  ? (keyof T & `${number}`) | (number extends T["length"] ? number : never)
  : keyof T & (string | number);

type IsOptional<T, Key extends keyof T> = Record<never, never> extends Pick<T, Key> ? true : false;

/** Released code may use every member that it knows, and need not supply a new one. */
type Members<
  From,
  To,
  D extends Direction,
  Path extends string,
  Seen extends unknown[],
  Key = Keys<From> | Keys<To>,
> = Key extends string | number
  ? Key extends keyof To
    ? Key extends keyof From
      ? [IsOptional<From, Key>, IsOptional<To, Key>] extends [true, false]
        ? `${Path}.${Key} became ${D extends "in" ? "required" : "optional"}`
        : Flow<From[Key], To[Key], D, `${Path}.${Key}`, Seen>
      : D extends "out"
        ? `${Path}.${Key} was removed`
        : IsOptional<To, Key> extends true
          ? never
          : `${Path}.${Key} is new and required`
    : D extends "in"
      ? `${Path}.${Key} was removed`
      : never
  : never;
