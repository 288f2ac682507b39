// Prints what programs can rely on in the TypeScript library of a folder, one fact on each line.
// A compatible change only adds lines.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";

const ts = createRequire(new URL("../../clients/js/", import.meta.url))("typescript");
const folder = path.resolve(process.argv[2]);
const read = (name) => JSON.parse(readFileSync(path.join(folder, name), "utf8"));

const config = ts.parseJsonConfigFileContent(read("tsconfig.build.json"), ts.sys, folder);
const program = ts.createProgram(config.fileNames, config.options);
const checker = program.getTypeChecker();

const isOurs = (node) => config.fileNames.includes(node.getSourceFile().fileName);
const isPublic = (node) =>
  !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
  !(node.name && ts.isPrivateIdentifier(node.name)) &&
  !ts.getJSDocTags(node).some((tag) => tag.tagName.text === "internal");

/** `isInput`: the program supplies the value. `outer`: the types that contain this one. */
function describe(name, type, isInput, outer = []) {
  if (!isInput && checker.getNonNullableType(type) === type) console.log(`${name} is never null`);
  for (const part of type.isUnion() ? type.types : [type]) describePart(name, part, isInput, outer);
}

function describePart(name, type, isInput, outer) {
  const isClass = type.symbol?.flags & ts.SymbolFlags.Class;
  const hasMembers =
    type.isIntersection() ||
    (type.flags & ts.TypeFlags.Object && type.symbol?.declarations?.some(isOurs));
  if (hasMembers && !outer.includes(type) && !(isClass && outer.length > 0)) {
    describeMembers(name, type, isInput, [...outer, type]);
  } else {
    console.log(`${name} may be ${type.symbol?.name ?? checker.typeToString(type)}`);
    if (outer.includes(type) || !(type.objectFlags & ts.ObjectFlags.Reference)) return;
    for (const [index, argument] of checker.getTypeArguments(type).entries()) {
      describe(`${name}<${index}>`, argument, isInput, [...outer, type]);
    }
  }
}

function describeMembers(name, type, isInput, outer) {
  const members = type
    .getProperties()
    .filter((member) => member.declarations?.some((node) => isOurs(node) && isPublic(node)));
  for (const member of members) {
    const memberName = `${name}.${checker.symbolToString(member)}`;
    describe(memberName, checker.getTypeOfSymbol(member), isInput, outer);
  }
  const required = members.filter((member) => !(member.flags & ts.SymbolFlags.Optional));
  if (isInput) console.log(`${name} requires {${required.map((member) => member.name).sort()}}`);

  for (const call of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
    if (call.declaration && !isPublic(call.declaration)) continue;
    const nodes = call.parameters.map((parameter) => parameter.valueDeclaration);
    const fewest = nodes.filter((n) => !n.dotDotDotToken && !checker.isOptionalParameter(n)).length;
    for (let count = isInput ? 0 : fewest; count <= nodes.length; count++) {
      console.log(`${name} may have ${count} arguments`);
    }
    for (const [index, parameter] of call.parameters.entries()) {
      describe(`${name}(${index})`, checker.getTypeOfSymbol(parameter), !isInput, outer);
    }
    describe(`${name}()`, call.getReturnType(), isInput, outer);
  }
}

for (const [entry, file] of Object.entries(read("package.json").exports)) {
  const { name: module } = path.parse(file.default ?? file);
  const source = program.getSourceFile(
    config.fileNames.find((name) => path.parse(name).name === module),
  );
  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(source))) {
    const name = `${path.join("insi", entry)}: ${exported.name}`;
    const isAlias = exported.flags & ts.SymbolFlags.Alias;
    const symbol = isAlias ? checker.getAliasedSymbol(exported) : exported;
    console.log(`${name} is exported`);
    // Other types are described where they are used, which decides how they may change.
    if (symbol.flags & ts.SymbolFlags.Class) {
      describe(name, checker.getDeclaredTypeOfSymbol(symbol), false);
    }
    const isValue = !exported.declarations.some(ts.isTypeOnlyExportDeclaration);
    if (isValue && symbol.flags & ts.SymbolFlags.Value) {
      describe(name, checker.getTypeOfSymbol(symbol), false);
    }
  }
}
